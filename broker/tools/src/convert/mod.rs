//! `raftmq convert`: turns the configuration of another broker into RaftMQ's files.
//!
//! A converter never fails. It builds the strictest plan that it can, and reports a stop for everything that the plan
//! does not express. `--force` writes that plan anyway.
//!
//! | module | concern |
//! | --- | --- |
//! | `mosquitto`, `rmqtt`, `emqx` | the converters |
//! | `source` | finds and reads their files |
//! | `report` | findings with file and line, and the summary |
//! | `plan`, `document`, `rules` | the new files, independent of their node and folder |
//! | `layout` | the folder and the ports of each node |
//! | `output` | checks the result as `raftmq check` does, and writes it |

mod document;
mod emqx;
mod layout;
pub(crate) mod mosquitto;
mod output;
mod plan;
mod report;
mod rmqtt;
mod rules;
mod source;

use crate::ctl::output::printable;
pub use emqx::Permission;
pub use layout::Members;
use layout::Site;
use raftmq_config::{ForeignFile, Loaded};
use raftmq_mqtt::text::shell_word;
use raftmq_plugin_api::Note;
use report::{Place, Report};
use std::path::{Path, PathBuf};

/// The folder that `--check` assumes.
const USUAL_FOLDER: &str = "/etc/raftmq";

/// The options of the command.
#[derive(Debug, clap::Args)]
#[command(after_help = "Exit status: 0 converted, 1 stopped and nothing written, 2 wrong usage.")]
pub struct Request {
    /// mosquitto.conf, RMQTT's main file (its name ends in .toml), or rules of EMQX: acl.conf, or a list from its API
    pub file: PathBuf,
    /// EMQX: more files with rules, in the order of its authorization.sources
    pub more_files: Vec<PathBuf>,
    /// EMQX: its authorization.no_match. Needed unless the last rule matches everything
    #[arg(long, value_name = "RESULT")]
    pub no_match: Option<Permission>,
    /// Directory for the new files. No existing file is overwritten
    #[arg(long, value_name = "DIR", required_unless_present = "check")]
    pub out: Option<PathBuf>,
    /// Only report, and write nothing
    #[arg(long)]
    pub check: bool,
    /// Write the files although something cannot be converted. Access may then be wider or narrower than before
    #[arg(long)]
    pub force: bool,
    /// go-auth: accept that its server is asked about each subscription, and not about each delivery
    #[arg(long)]
    pub no_delivery_checks: bool,
    /// Write a folder for each node of a cluster, such as 1@a:5363,2@b:5363,3@c:5363
    #[arg(long, value_name = "LIST", value_parser = Members::parse)]
    pub nodes: Option<Members>,
}

/// Checks a configuration as a starting node does, and returns the notes that the node would log.
pub type Check = fn(&Loaded) -> Result<Vec<Note>, String>;

/// The result of the command.
#[derive(Debug)]
pub struct Outcome {
    /// The report, for standard output.
    pub output: String,
    /// Why nothing was written.
    pub failure: Option<String>,
}

/// Converts the files of the request. Only a result that passes `check` is written.
pub fn run(request: &Request, check: Check) -> Outcome {
    let mut report = Report::default();
    let (closing, failure) = match convert(request, check, &mut report) {
        Ok(closing) => (closing, None),
        Err(why) => (String::new(), Some(printable(&why))),
    };
    let output = format!("{report}{closing}");
    Outcome { output, failure }
}

/// Returns the last lines of the output.
fn convert(request: &Request, check: Check, report: &mut Report) -> Result<String, String> {
    let file = &request.file;
    let text = source::text(file)?;
    let is_toml = file
        .extension()
        .is_some_and(|end| end.eq_ignore_ascii_case("toml"));
    let is_emqx = !is_toml && emqx::has_rules(&text);
    if !is_emqx && (!request.more_files.is_empty() || request.no_match.is_some()) {
        return Err(format!(
            "several files and --no-match are for the rules of EMQX, and {} has none",
            file.display()
        ));
    }
    let plan = match is_toml {
        _ if is_emqx => emqx::convert(request, &text, report)?,
        true => rmqtt::convert(file, &text, report),
        false => mosquitto::convert(request, &text, report),
    };
    if report.has_stops()
        && !is_toml
        && !is_emqx
        && let Some(kind) = ForeignFile::of(&text).filter(|kind| *kind != ForeignFile::Mosquitto)
    {
        *report = Report::default();
        return Err(format!(
            "only files of mosquitto and RMQTT, and the rules of EMQX, can be converted, and {} {}",
            file.display(),
            kind.advice()
        ));
    }
    let out = request.out.as_deref().unwrap_or(Path::new(USUAL_FOLDER));
    let sites = layout::sites(out, request.nodes.as_ref(), &plan)?;
    layout::remark(&sites, &plan, &Place::file(file), report);
    // The check would repeat the consequences of an earlier stop.
    if !report.has_stops() || request.force {
        output::check(&plan, &sites[0], check, report)?;
    }
    if report.has_stops() && !request.force {
        return Err(
            "nothing was written. Correct the lines marked STOP, or accept their \
                    consequences with --force"
                .into(),
        );
    }
    if request.check {
        return Ok("Nothing was written (--check).\n".to_owned());
    }
    let written = output::write(&plan, &sites)?;
    Ok(closing(&written, &sites))
}

fn closing(written: &[PathBuf], sites: &[Site]) -> String {
    let mut lines = vec!["Written, readable only by their owner:".to_owned()];
    lines.extend(written.iter().map(|path| format!("  {}", path.display())));
    lines.push(match sites.len() {
        1 => "Start the node:".to_owned(),
        _ => "Copy each folder to the same path on its machine, and start the nodes:".to_owned(),
    });
    for site in sites {
        let path = shell_word(&site.folder.join(plan::MAIN_FILE).display());
        lines.push(format!("  raftmq run -f {path}"));
    }
    lines.iter().map(|line| printable(line) + "\n").collect()
}
