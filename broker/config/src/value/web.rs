//! Paths of WebSocket listeners, and origins of web pages.

use super::address::read_list;
use super::text::plain_text;
use super::{Input, Raw, Value, quoted};
use crate::origin::Problem;
use crate::settings::Range;
use crate::types::{UrlPaths, WebOrigins};

fn show_list(texts: &[String]) -> String {
    let texts: Vec<_> = texts.iter().map(|text| quoted(text)).collect();
    format!("[{}]", texts.join(", "))
}

impl Value for UrlPaths {
    fn read(&mut self, input: &Input, range: Option<Range>) -> Result<(), Vec<Problem>> {
        let path = |path: &Input| plain_text(path, range).map(str::to_owned);
        // A string in the file is one path, and a path may contain commas. Outside the file, a comma before a slash
        // marks a list.
        let is_one = match &input.raw {
            Raw::Text(_) => true,
            Raw::Word(word) => !word.contains(",/") && !word.contains(", /"),
            _ => false,
        };
        let paths = match is_one {
            true => vec![path(input)?],
            false => read_list(input, "paths", path)?,
        };
        if paths.is_empty() {
            return Err(vec![input.problem("must not be empty")]);
        }
        self.0 = paths;
        Ok(())
    }

    fn show(&self) -> Option<String> {
        Some(match &self.0[..] {
            [one] => quoted(one),
            several => show_list(several),
        })
    }

    fn kind(&self) -> String {
        "string or list".to_owned()
    }

    fn range_unit(&self) -> &'static str {
        " bytes"
    }
}

impl Value for WebOrigins {
    fn read(&mut self, input: &Input, _range: Option<Range>) -> Result<(), Vec<Problem>> {
        self.0 = read_list(input, "origins", origin)?;
        Ok(())
    }

    fn show(&self) -> Option<String> {
        Some(show_list(&self.0))
    }

    fn kind(&self) -> String {
        "list of origins".to_owned()
    }
}

/// Normalizes an origin to the form that browsers send: lower case, without the default port and without a path.
fn origin(input: &Input) -> Result<String, Vec<Problem>> {
    let text = plain_text(input, None)?.trim();
    let complain = |why: &str| {
        let message = format!(
            "expected an origin such as \"https://grafana.example.org\", found {text:?}{why}"
        );
        vec![input.problem(message)]
    };
    if text == "*" {
        return Err(complain(
            ": any page that somebody opens in the network could call the API",
        ));
    }
    let lower = text.to_ascii_lowercase();
    let (scheme, rest) = lower.split_once("://").ok_or_else(|| complain(""))?;
    let host = rest.trim_suffix('/');
    let own_port = match scheme {
        "https" => ":443",
        "http" => ":80",
        _ => return Err(complain("")),
    };
    let is_host =
        !host.is_empty() && host.is_ascii() && !host.contains(['/', '?', '#', '@', '*', ' ', ',']);
    match is_host {
        true => Ok(format!("{scheme}://{}", host.trim_suffix(own_port))),
        false => Err(complain("")),
    }
}
