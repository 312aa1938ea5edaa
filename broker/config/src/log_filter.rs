//! The syntax of `log.filter`.

use tracing_subscriber::filter::{EnvFilter, LevelFilter};

/// Checks the directives of a filter: `level` or `target=level`, separated by commas.
///
/// `EnvFilter` treats an unknown bare word as a module name, so `inof` would silently disable the log. This check
/// refuses it.
///
/// # Errors
///
/// A directive is invalid. The message describes the expected syntax.
pub fn check_filter(directives: &str) -> Result<(), String> {
    for directive in directives.split(',').map(str::trim) {
        let level = directive
            .rsplit_once('=')
            .map_or(directive, |(_, level)| level);
        if level.is_empty() || level.parse::<LevelFilter>().is_err() {
            return Err(format!(
                "expected a level (error, warn, info, debug, trace, off) or module=level, found {directive:?}"
            ));
        }
    }
    EnvFilter::try_new(directives)
        .map(|_| ())
        .map_err(|error| error.to_string())
}

const OVERRIDE_BYTES_MAX: usize = 1_024;

/// Checks a filter that an operator has typed, and removes its spaces. Directives for spans are refused: they contain
/// regular expressions, whose compilation has no bound.
///
/// # Errors
/// The mistake, for the user.
pub fn checked_override(typed: &str) -> Result<String, String> {
    if typed.len() > OVERRIDE_BYTES_MAX {
        return Err(format!(
            "a log filter has at most {OVERRIDE_BYTES_MAX} bytes"
        ));
    }
    let directives: Vec<_> = typed.split(',').map(str::trim).collect();
    let directives = directives.join(",");
    let is_plain = |c: char| c.is_ascii_alphanumeric() || "_:=,".contains(c);
    if let Some(other) = directives.chars().find(|c| !is_plain(*c)) {
        return Err(format!(
            "expected a level or module=level, found the character {other:?}"
        ));
    }
    check_filter(&directives)?;
    Ok(directives)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn levels_and_levels_of_modules_are_filters() {
        for good in [
            "info",
            "off",
            "info,raftmq=debug",
            "raftmq::router=trace, warn",
        ] {
            assert_eq!(check_filter(good), Ok(()), "{good}");
        }
    }

    #[test]
    fn an_unknown_level_is_refused() {
        for bad in ["inof", "", "info,", "raftmq", "raftmq=loud", "info,raftmq="] {
            assert!(check_filter(bad).is_err(), "{bad}");
        }
    }
}
