//! Tests each rule of §4.7 and §4.8.2, then compares the tree with naive matching.

use std::collections::BTreeSet;

use proptest::prelude::*;

use super::*;

#[test]
fn queue_is_short_for_a_share_group_of_that_name() {
    let short = SharedFilter::parse("$queue/jobs/#").expect("valid");
    assert_eq!((short.share, short.filter), (Some("$queue"), "jobs/#"));
    assert_eq!(SharedFilter::parse("$share/$queue/jobs/#"), Ok(short));
    assert_eq!(
        SharedFilter::parse("$queue/"),
        Err(TopicError::ShareFilterMissing)
    );
    for ordinary in ["$queue", "$queues/a", "a/$queue/b"] {
        assert_eq!(SharedFilter::parse(ordinary).map(|it| it.share), Ok(None));
    }
}

/// [MQTT-4.7.3-1], 3.1.1 [MQTT-4.7.3-1]
#[test]
fn an_empty_topic_is_refused() {
    assert_eq!(validate_name(""), Err(TopicError::Empty));
    assert_eq!(validate_filter(""), Err(TopicError::Empty));
}

/// [MQTT-4.7.3-3], 3.1.1 [MQTT-4.7.3-3]
#[test]
fn a_topic_of_65535_bytes_is_the_longest() {
    let longest = "a".repeat(TOPIC_BYTES_MAX);
    assert_eq!(validate_name(&longest), Ok(()));
    assert_eq!(validate_filter(&longest), Ok(()));
    let longer = longest + "a";
    assert_eq!(
        validate_name(&longer),
        Err(TopicError::TooLong { bytes: 65_536 })
    );
    assert_eq!(
        validate_filter(&longer),
        Err(TopicError::TooLong { bytes: 65_536 })
    );
}

/// [MQTT-4.7.3-2], 3.1.1 [MQTT-4.7.3-2]
#[test]
fn the_null_character_is_refused() {
    assert_eq!(validate_name("a\0b"), Err(TopicError::NullCharacter));
    assert_eq!(validate_filter("a/\0"), Err(TopicError::NullCharacter));
}

#[test]
fn a_topic_may_have_256_levels_and_no_more() {
    let most = "/".repeat(LEVELS_MAX - 1);
    assert_eq!(validate_name(&most), Ok(()));
    assert_eq!(validate_filter(&most), Ok(()));
    let more = most + "/";
    assert_eq!(validate_name(&more), Err(TopicError::TooManyLevels));
    assert_eq!(validate_filter(&more), Err(TopicError::TooManyLevels));
}

/// [MQTT-4.7.0-1], 3.1.1 [MQTT-4.7.1-1]
#[test]
fn a_name_with_a_wildcard_is_refused() {
    for name in ["+", "#", "a/+", "a+b", "a/b#"] {
        assert_eq!(
            validate_name(name),
            Err(TopicError::WildcardInName),
            "{name}"
        );
    }
}

/// [MQTT-4.7.1-1], 3.1.1 [MQTT-4.7.1-2]
#[test]
fn a_multi_level_wildcard_that_is_not_the_last_level_is_refused() {
    for filter in ["#/a", "a/#/b", "a#", "a/b#", "##", "#+"] {
        assert_eq!(
            validate_filter(filter),
            Err(TopicError::MultiLevelNotLast),
            "{filter}"
        );
    }
}

/// [MQTT-4.7.1-2], 3.1.1 [MQTT-4.7.1-3]
#[test]
fn a_filter_with_a_wildcard_inside_a_level_is_refused() {
    for filter in ["a+", "+a", "a/b+/c", "++"] {
        assert_eq!(
            validate_filter(filter),
            Err(TopicError::SingleLevelInsideLevel),
            "{filter}"
        );
    }
}

#[test]
fn wildcards_that_are_whole_levels_are_accepted() {
    for filter in [
        "#", "+", "/", "+/+", "a/+/#", "+/a", "/+", "$SYS/#", "a//b", "$share",
    ] {
        assert_eq!(validate_filter(filter), Ok(()), "{filter}");
    }
}

/// [MQTT-3.3.2-3]
#[test]
fn the_examples_of_the_standard_match_as_it_says() {
    let matching = [
        ("sport/tennis/player1/#", "sport/tennis/player1"),
        ("sport/tennis/player1/#", "sport/tennis/player1/ranking"),
        (
            "sport/tennis/player1/#",
            "sport/tennis/player1/score/wimbledon",
        ),
        ("sport/#", "sport"),
        ("sport/tennis/+", "sport/tennis/player1"),
        ("sport/+", "sport/"),
        ("+/+", "/finance"),
        ("/+", "/finance"),
        ("$SYS/#", "$SYS/monitor/Clients"),
        ("$SYS/monitor/+", "$SYS/monitor/Clients"),
        ("#", "a/b"),
    ];
    for (filter, name) in matching {
        assert!(matches(filter, name), "{filter} {name}");
    }
    let different = [
        ("sport/tennis/+", "sport/tennis/player1/ranking"),
        ("sport/+", "sport"),
        ("+", "/finance"),
        ("ACCOUNTS", "Accounts"),
        ("finance", "/finance"),
        ("a/b", "a"),
        ("a", "a/b"),
    ];
    for (filter, name) in different {
        assert!(!matches(filter, name), "{filter} {name}");
    }
}

#[test]
fn a_leading_wildcard_does_not_match_a_name_that_begins_with_a_dollar() {
    // [MQTT-4.7.2-1]
    for filter in ["#", "+/monitor/Clients", "+/#", "+/+/+"] {
        assert!(!matches(filter, "$SYS/monitor/Clients"), "{filter}");
    }
    assert!(matches("a/#", "a/$b"));
    assert!(matches("a/+", "a/$b"));
}

#[test]
fn a_shared_filter_is_split_into_its_group_and_its_filter() {
    let split = SharedFilter::parse("$share/consumer 1/sport/+/#").expect("valid");
    assert_eq!(
        split,
        SharedFilter {
            share: Some("consumer 1"),
            limit: 0,
            filter: "sport/+/#"
        }
    );
    let root = SharedFilter::parse("$share/g//a").expect("valid");
    assert_eq!(
        root,
        SharedFilter {
            share: Some("g"),
            limit: 0,
            filter: "/a"
        }
    );
}

#[test]
fn a_filter_without_the_share_prefix_is_an_ordinary_one() {
    for filter in ["a/b", "$shared/g/a", "$share", "share/g/a"] {
        assert_eq!(
            SharedFilter::parse(filter),
            Ok(SharedFilter {
                share: None,
                limit: 0,
                filter
            })
        );
    }
}

#[test]
fn a_share_name_has_at_least_one_character() {
    // [MQTT-4.8.2-1]
    assert_eq!(
        SharedFilter::parse("$share//a"),
        Err(TopicError::ShareNameEmpty)
    );
    assert_eq!(
        SharedFilter::parse("$share/"),
        Err(TopicError::ShareNameEmpty)
    );
}

#[test]
fn a_share_name_has_no_wildcard_and_is_followed_by_a_filter() {
    // [MQTT-4.8.2-2]
    assert_eq!(
        SharedFilter::parse("$share/g+/a"),
        Err(TopicError::ShareNameReserved)
    );
    assert_eq!(
        SharedFilter::parse("$share/#"),
        Err(TopicError::ShareNameReserved)
    );
    assert_eq!(
        SharedFilter::parse("$share/g"),
        Err(TopicError::ShareFilterMissing)
    );
    assert_eq!(
        SharedFilter::parse("$share/g/"),
        Err(TopicError::ShareFilterMissing)
    );
    assert_eq!(
        validate_share_name("a/b"),
        Err(TopicError::ShareNameReserved)
    );
    assert_eq!(validate_share_name("a\0"), Err(TopicError::NullCharacter));
}

#[test]
fn the_filter_of_a_shared_subscription_follows_the_rules_of_filters() {
    assert_eq!(
        SharedFilter::parse("$share/g/a#"),
        Err(TopicError::MultiLevelNotLast)
    );
}

#[test]
fn an_invalid_filter_is_not_stored() {
    let deep = "+/".repeat(65_535 / 2);
    let mut tree = FilterTree::new();
    assert_eq!(add(&mut tree, "a/#/b"), Err(TopicError::MultiLevelNotLast));
    assert_eq!(add(&mut tree, &deep), Err(TopicError::TooManyLevels));
    assert!(tree.has_no_branches() && tree.is_empty());
}

#[test]
fn removing_a_filter_keeps_the_longer_and_the_shorter_ones() {
    let mut tree = FilterTree::new();
    for filter in ["a", "a/b", "a/b/c", "a/#"] {
        assert_eq!(add(&mut tree, filter), Ok(true));
    }
    assert_eq!(tree.remove("a/b"), Some(("a/b", ())));
    assert_eq!(tree.remove("a/b"), None);
    assert_eq!(tree.len(), 3);
    assert_eq!(found(&tree, "a/b/c"), BTreeSet::from(["a/#", "a/b/c"]));
    assert_eq!(found(&tree, "a/b"), BTreeSet::from(["a/#"]));
}

#[test]
fn a_level_with_many_children_finds_each_and_shrinks_again() {
    let filters: Vec<String> = (0..1000).map(|n| format!("d/{n}/x")).collect();
    let mut tree = FilterTree::new();
    for filter in &filters {
        assert_eq!(add(&mut tree, filter), Ok(true));
    }
    for filter in &filters {
        assert_eq!(found(&tree, filter), BTreeSet::from([&**filter]));
    }
    for filter in &filters {
        assert_eq!(tree.remove(filter), Some((&**filter, ())));
    }
    assert!(tree.has_no_branches());
}

/// A client can make a branch for each byte of a filter.
#[test]
fn a_tree_as_deep_as_filters_are_long_needs_no_deep_stack() {
    const DEEP: usize = 4_000;
    let test = || {
        let longest = "a".repeat(DEEP);
        let mut tree = FilterTree::new();
        for end in 1..=DEEP {
            assert_eq!(add(&mut tree, &longest[..end]), Ok(true));
        }
        assert_eq!(tree.clone().range_from("").count(), DEEP);
        assert_eq!(found(&tree, &longest), BTreeSet::from([&*longest]));
        assert!(tree.remove(&longest).is_some());
    };
    let small = std::thread::Builder::new().stack_size(64 * 1024);
    let ended = small.spawn(test).expect("a thread").join();
    assert!(ended.is_ok());
}

/// Returns whether the filter is new.
fn add<'a>(tree: &mut FilterTree<&'a str, ()>, filter: &'a str) -> Result<bool, TopicError> {
    let before = tree.len();
    tree.get_or_insert_with(filter, || (filter, ()))?;
    Ok(tree.len() > before)
}

fn found<'a>(tree: &FilterTree<&'a str, ()>, name: &str) -> BTreeSet<&'a str> {
    let mut found = BTreeSet::new();
    tree.for_each_match(name, |filter, ()| {
        assert!(found.insert(*filter), "{filter} twice")
    });
    found
}

fn level() -> impl Strategy<Value = String> {
    prop_oneof![
        Just("a"),
        Just("b"),
        Just(""),
        Just("$x"),
        Just("long-level"),
        Just("ü")
    ]
    .prop_map(str::to_owned)
}

fn name() -> impl Strategy<Value = String> {
    proptest::collection::vec(level(), 1..5)
        .prop_map(|levels| levels.join("/"))
        .prop_filter("valid", |name| validate_name(name).is_ok())
}

fn filter() -> impl Strategy<Value = String> {
    let any_level = prop_oneof![3 => level(), 2 => Just("+".to_owned())];
    (proptest::collection::vec(any_level, 0..5), any::<bool>())
        .prop_map(|(mut levels, open)| {
            levels.extend(open.then(|| "#".to_owned()));
            levels.join("/")
        })
        .prop_filter("valid", |filter| validate_filter(filter).is_ok())
}

proptest! {
    #[test]
    fn the_filter_tree_finds_what_naive_matching_finds(
        steps in proptest::collection::vec((filter(), any::<bool>()), 1..60),
        names in proptest::collection::vec(name(), 1..20),
    ) {
        let mut tree = FilterTree::new();
        let mut stored = BTreeSet::new();
        for (filter, removed) in &steps {
            if *removed {
                prop_assert_eq!(tree.remove(filter).is_some(), stored.remove(filter.as_str()));
            } else {
                prop_assert_eq!(add(&mut tree, filter), Ok(stored.insert(filter.as_str())));
            }
        }
        prop_assert_eq!(tree.len(), stored.len());
        for filter in steps.iter().map(|(filter, _)| filter).chain(&names) {
            let filter = filter.as_str();
            let listed: Vec<_> = tree.range_from(filter).map(|(filter, ())| *filter).collect();
            let expected: Vec<_> = stored.range::<&str, _>(filter..).copied().collect();
            prop_assert_eq!(listed, expected);
            let down: Vec<_> = tree.range_down_from(Some(filter)).map(|(filter, ())| *filter).collect();
            let expected: Vec<_> = stored.range::<&str, _>(..=filter).rev().copied().collect();
            prop_assert_eq!(down, expected);
            prop_assert_eq!(tree.get(filter).is_some(), stored.contains(filter));
            prop_assert_eq!(tree.get_mut(filter).is_some(), stored.contains(filter));
        }
        for name in &names {
            let naive: BTreeSet<_> =
                stored.iter().copied().filter(|filter| matches(filter, name)).collect();
            prop_assert_eq!(found(&tree, name), naive);
        }
        for filter in stored {
            tree.remove(filter);
        }
        prop_assert!(tree.has_no_branches());
    }

    #[test]
    fn a_filter_is_valid_if_each_wildcard_is_a_whole_level(
        levels in proptest::collection::vec(
            proptest::sample::select(vec!["", "a", "+", "#", "a+", "+a", "#+", "##", "a#"]),
            1..5,
        ),
    ) {
        let is_valid = |(at, level): (usize, &&str)| match *level {
            "+" => true,
            "#" => at + 1 == levels.len(),
            other => !other.contains(['+', '#']),
        };
        let filter = levels.join("/");
        let expected = !filter.is_empty() && levels.iter().enumerate().all(is_valid);
        prop_assert_eq!(validate_filter(&filter).is_ok(), expected, "{}", filter);
    }

    #[test]
    fn no_text_causes_a_panic(text in any::<String>(), other in any::<String>()) {
        let _ = (validate_name(&text), validate_filter(&text), SharedFilter::parse(&text));
        let _ = matches(&text, &other);
    }
}
