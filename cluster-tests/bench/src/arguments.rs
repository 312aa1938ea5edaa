//! The command line of the programs. Each program lists its options once, for the parser and for `--help`.

use std::fmt::Display;
use std::ops::RangeInclusive;
use std::str::FromStr;

/// An option of a program.
#[derive(Debug, Clone, Copy)]
pub struct Flag {
    /// The name without the dashes.
    pub name: &'static str,
    /// The name of the option's value; empty if it takes none.
    pub value: &'static str,
    /// The help text.
    pub help: &'static str,
}

/// An option, for a program's list.
#[must_use]
pub const fn flag(name: &'static str, value: &'static str, help: &'static str) -> Flag {
    Flag { name, value, help }
}

/// `--help`, which every program has.
pub const HELP: Flag = Flag {
    name: "help",
    value: "",
    help: "Print help",
};

/// A parsed command line.
#[derive(Debug, Default)]
pub struct Arguments {
    words: Vec<String>,
    values: Vec<(&'static str, String)>,
}

impl Arguments {
    /// Splits a command line into options and positional arguments.
    ///
    /// # Errors
    /// When an option is unknown, lacks its value, or has one that it does not take.
    pub fn parse(
        given: impl IntoIterator<Item = String>,
        flags: &'static [Flag],
    ) -> Result<Self, String> {
        let mut given = given.into_iter();
        let mut arguments = Self::default();
        while let Some(word) = given.next() {
            let option = match word.strip_prefix("--") {
                Some(option) => option,
                None if word == "-h" => HELP.name,
                None if word.starts_with('-') => return Err(format!("unknown option {word:?}")),
                None => {
                    arguments.words.push(word);
                    continue;
                }
            };
            let (name, attached) = match option.split_once('=') {
                Some((name, value)) => (name, Some(value.to_owned())),
                None => (option, None),
            };
            let Some(flag) = flags.iter().find(|flag| flag.name == name) else {
                return Err(format!("unknown option {:?}", format!("--{name}")));
            };
            let value = match (flag.value.is_empty(), attached) {
                (true, None) => String::new(),
                (true, Some(_)) => return Err(format!("--{name} takes no value")),
                (false, Some(value)) => value,
                (false, None) => given
                    .next()
                    .ok_or_else(|| format!("--{name} needs a value: {}", flag.value))?,
            };
            arguments.values.push((flag.name, value));
        }
        Ok(arguments)
    }

    /// The positional arguments.
    #[must_use]
    pub fn words(&self) -> &[String] {
        &self.words
    }

    /// Whether the option is given.
    #[must_use]
    pub fn has(&self, name: &str) -> bool {
        self.text(name).is_some()
    }

    /// The value of an option. If the option is given several times, the last one counts.
    #[must_use]
    pub fn text(&self, name: &str) -> Option<&str> {
        self.all(name).pop()
    }

    /// All values of an option that can be repeated.
    #[must_use]
    pub fn all(&self, name: &str) -> Vec<&str> {
        let of_name = self.values.iter().filter(|(own, _)| *own == name);
        of_name.map(|(_, value)| value.as_str()).collect()
    }

    /// The value of an option, parsed as a number.
    ///
    /// # Errors
    /// When the value is not a number in this range.
    pub fn number<T>(&self, name: &str, range: RangeInclusive<T>) -> Result<Option<T>, String>
    where
        T: FromStr + PartialOrd + Display,
    {
        self.text(name)
            .map(|text| number(name, text, &range))
            .transpose()
    }

    /// The numbers that an option lists with commas, or `default` if it is not given.
    ///
    /// # Errors
    /// When a word is not a number in this range.
    pub fn numbers(
        &self,
        name: &str,
        range: RangeInclusive<u64>,
        default: &[u64],
    ) -> Result<Vec<u64>, String> {
        let Some(list) = self.text(name) else {
            return Ok(default.to_vec());
        };
        list.split(',')
            .map(|word| number(name, word, &range))
            .collect()
    }

    /// The values that an option lists with commas, or all if it is not given.
    ///
    /// # Errors
    /// When a word names none of the values.
    pub fn chosen<T: Copy>(
        &self,
        option: &str,
        all: &[T],
        name: fn(T) -> &'static str,
    ) -> Result<Vec<T>, String> {
        if !self.has(option) {
            return Ok(all.to_vec());
        }
        let named = |word: &str| {
            all.iter()
                .copied()
                .find(|&value| name(value) == word)
                .ok_or_else(|| {
                    let names: Vec<_> = all.iter().copied().map(name).collect();
                    format!("--{option} {word:?}: expected one of {}", names.join(", "))
                })
        };
        let words = self
            .all(option)
            .into_iter()
            .flat_map(|list| list.split(','));
        words.map(named).collect()
    }
}

fn number<T>(name: &str, text: &str, range: &RangeInclusive<T>) -> Result<T, String>
where
    T: FromStr + PartialOrd + Display,
{
    match text.parse() {
        Ok(number) if range.contains(&number) => Ok(number),
        _ => Err(format!(
            "--{name} {text:?}: expected a number from {} to {}",
            range.start(),
            range.end()
        )),
    }
}

/// The options as `--help` shows them, a line for each.
#[must_use]
pub fn describe(flags: &[Flag]) -> String {
    let left = |flag: &Flag| format!("--{} {}", flag.name, flag.value);
    let width = flags.iter().map(|flag| left(flag).len()).max().unwrap_or(0);
    let line = |flag: &Flag| format!("  {:width$}  {}\n", left(flag), flag.help);
    flags.iter().map(line).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    const FLAGS: &[Flag] = &[
        Flag {
            name: "qos",
            value: "N",
            help: "QoS",
        },
        Flag {
            name: "retain",
            value: "",
            help: "Retain",
        },
        HELP,
    ];

    fn parse(line: &str) -> Result<Arguments, String> {
        Arguments::parse(line.split_whitespace().map(str::to_owned), FLAGS)
    }

    #[test]
    fn options_may_precede_and_follow_positional_arguments() {
        let arguments = parse("--qos 1 flow --retain --qos=2").expect("valid");
        assert_eq!(arguments.words(), ["flow"]);
        assert_eq!(arguments.all("qos"), ["1", "2"]);
        assert_eq!(arguments.number("qos", 0..=2), Ok(Some(2)));
        assert!(arguments.has("retain") && !arguments.has("help"));
        assert!(parse("-h").expect("valid").has("help"));
    }

    #[test]
    fn wrong_options_are_refused_by_name() {
        let refused = |line| parse(line).expect_err(line);
        assert_eq!(refused("--qso 1"), r#"unknown option "--qso""#);
        assert_eq!(refused("-q"), r#"unknown option "-q""#);
        assert_eq!(refused("--qos"), "--qos needs a value: N");
        assert_eq!(refused("--retain=yes"), "--retain takes no value");
    }

    #[test]
    fn numbers_outside_of_their_range_are_refused() {
        for text in ["3", "-1", "one", ""] {
            let arguments = parse(&format!("--qos={text}")).expect("an option");
            let refused = arguments.number("qos", 0..=2).expect_err(text);
            assert_eq!(
                refused,
                format!("--qos {text:?}: expected a number from 0 to 2")
            );
        }
        let arguments = parse("--qos=NaN").expect("an option");
        assert!(arguments.number("qos", 0.0..=2.0).is_err());
    }

    #[test]
    fn descriptions_are_aligned() {
        assert_eq!(
            describe(FLAGS),
            "  --qos N    QoS\n  --retain   Retain\n  --help     Print help\n"
        );
    }
}
