//! Links in the documentation.

use std::collections::BTreeSet;
use std::path::Path;

use super::tree::{files_in, read, report, root};

#[test]
fn links_in_the_documentation_lead_to_files_and_headings_that_exist() {
    let mut faults = Vec::new();
    for page in files_in("", "md") {
        for link in links(&read(&page)) {
            if is_broken(&page, &link) {
                faults.push(format!("{}: {link}", page.display()));
            }
        }
    }
    report("a broken link", &faults);
}

#[test]
fn each_alert_has_a_section_in_the_troubleshooting_page() {
    let rules = read(Path::new("deploy/alerts.yml"));
    let alerts: BTreeSet<_> = rules
        .lines()
        .filter_map(|line| line.trim().strip_prefix("- alert: "))
        .collect();
    let page = read(Path::new("docs/tasks/troubleshooting.md"));
    let sections: BTreeSet<_> = page
        .lines()
        .filter_map(|line| line.strip_prefix("### "))
        .filter(|heading| heading.starts_with("Raftmq"))
        .collect();
    let unpaired = alerts.symmetric_difference(&sections);
    let faults: Vec<_> = unpaired.map(|name| (*name).to_owned()).collect();
    report("an alert without a section, or the reverse", &faults);

    for rule in rules.split("- alert: ").skip(1) {
        let name = rule.lines().next().unwrap_or_default();
        let link = format!(
            "runbook: docs/tasks/troubleshooting.md#{}\n",
            name.to_lowercase()
        );
        assert!(rule.contains(&link), "{name} lacks {link}");
    }
}

#[test]
fn links_and_anchors_are_read_as_github_does() {
    let page = "# `raftmq ctl`: a_b, *Ä*\n\n## Twice\n## Twice\n[`code`](a.md#b \"title\") `[no](link)`\n\n    # indented\n    [no](link)\n\n\
                ```sh\n# fenced\n[no](link)\n```\n[same](#twice-1)\n";
    assert_eq!(links(page), ["a.md#b", "#twice-1"]);
    let expected = ["raftmq-ctl-a_b-ä", "twice", "twice-1"];
    assert_eq!(anchors(page), expected.map(str::to_owned).into());
}

/// Whether a link of this page names a file or a heading that does not exist. Links to other sites are not followed.
fn is_broken(page: &Path, link: &str) -> bool {
    let (target, anchor) = link.split_once('#').unwrap_or((link, ""));
    if target.contains(':') {
        return false;
    }
    let file = match target {
        "" => page.to_owned(),
        _ => page.with_file_name(target),
    };
    if !root().join(&file).exists() {
        return true;
    }
    let is_page = file.extension().is_some_and(|extension| extension == "md");
    is_page && !anchor.is_empty() && !anchors(&read(&file)).contains(anchor)
}

/// The targets of all links of a page, without those in code.
fn links(page: &str) -> Vec<String> {
    let mut links = Vec::new();
    // Code within a line ends with its paragraph at the latest.
    for paragraph in without_code_blocks(page).split("\n\n") {
        let text: String = paragraph.split('`').step_by(2).collect();
        for link in text.split("](").skip(1) {
            let target = link.split([')', ' ', '\n']).next().unwrap_or_default();
            links.push(target.to_owned());
        }
    }
    links
}

/// The anchors that GitHub gives to the headings of a page. A repeated one gets a number.
fn anchors(page: &str) -> BTreeSet<String> {
    let mut anchors = BTreeSet::new();
    for line in without_code_blocks(page).lines() {
        let heading = line.trim_start_matches('#');
        if heading.len() == line.len() || !heading.starts_with(' ') {
            continue;
        }
        let is_kept = |c: &char| c.is_alphanumeric() || [' ', '-', '_'].contains(c);
        let kept: String = heading.trim().chars().filter(is_kept).collect();
        let first = kept.to_lowercase().replace(' ', "-");
        let mut anchor = first.clone();
        let mut repetition = 0;
        while !anchors.insert(anchor) {
            repetition += 1;
            anchor = format!("{first}-{repetition}");
        }
    }
    anchors
}

/// The text of a page without its fenced and its indented code blocks.
fn without_code_blocks(page: &str) -> String {
    let mut text = String::new();
    let mut fence = None;
    let mut is_after_blank = true;
    let mut is_indented = false;
    for line in page.lines() {
        let start = line.trim_start();
        let mark = ["```", "~~~"]
            .into_iter()
            .find(|mark| start.starts_with(*mark));
        is_indented = line.starts_with("    ") && (is_indented || is_after_blank);
        is_after_blank = start.is_empty();
        if fence.is_some() {
            if mark == fence {
                fence = None;
            }
        } else if mark.is_some() {
            fence = mark;
        } else if !is_indented {
            text.push_str(line);
            text.push('\n');
        }
    }
    text
}
