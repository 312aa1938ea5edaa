//! Writes the results into the documentation.

use std::collections::BTreeMap;
use std::path::Path;

use super::report::Report;
use super::{Failure, distance, everyday, fleet, growth, markdown, plot, replicated, streams};

/// The names of the plots, beside the pages that show them.
pub(super) const PLOT: &str = "benchmarks.svg";
pub(super) const GROWTH_PLOT: &str = "scaling.svg";

/// Why a run cannot be written into the documentation.
pub(super) const INCOMPLETE: &str = "needs a whole run, or --only with one of growth, streams, fleet, everyday, distance and replicated, without --quick";

const BEGIN: &str = "<!-- scripts/bench writes the text from here -->\n";
const BEGIN_OF_STREAMS: &str = "<!-- scripts/bench --only streams writes the text from here -->\n";
const BEGIN_OF_FLEETS: &str = "<!-- scripts/bench --only fleet writes the text from here -->\n";
const BEGIN_OF_EVERYDAY: &str =
    "<!-- scripts/bench --only everyday writes the text from here -->\n";
const BEGIN_OF_DISTANCE: &str =
    "<!-- scripts/bench --only distance writes the text from here -->\n";
const BEGIN_OF_REPLICATED: &str =
    "<!-- scripts/bench --only replicated writes the text from here -->\n";
const END: &str = "<!-- to here -->";

/// Writes the pages whose figures the report has: `docs/benchmarks.md` with the README, `docs/scaling.md` and `docs/sites.md`.
pub(super) fn write(report: &Report, repository: &Path) -> Result<(), Failure> {
    let (mut pages, mut plots) = (Vec::new(), Vec::new());
    if report.is_whole {
        let missing = "the documentation needs figures of mosquitto, which is not installed";
        pages.push(("docs/benchmarks.md", BEGIN, markdown::sections(report)));
        pages.push((
            "README.md",
            BEGIN,
            markdown::headlines(report).ok_or(missing)?,
        ));
        plots.push((PLOT, plot::processor_time(report).ok_or(missing)?));
    }
    if let Some(plot) = growth::plot(report).filter(|_| !report.is_quick) {
        let sections = [markdown::machine(report), growth::sections(report)];
        pages.push(("docs/scaling.md", BEGIN, sections.join("\n")));
        plots.push((GROWTH_PLOT, plot));
    }
    let sections = [
        (
            "docs/benchmarks.md",
            BEGIN_OF_STREAMS,
            streams::section(report),
        ),
        ("docs/scaling.md", BEGIN_OF_FLEETS, fleet::section(report)),
        (
            "docs/scaling.md",
            BEGIN_OF_EVERYDAY,
            everyday::section(report),
        ),
        (
            "docs/sites.md",
            BEGIN_OF_DISTANCE,
            distance::section(report),
        ),
        (
            "docs/benchmarks.md",
            BEGIN_OF_REPLICATED,
            replicated::section(report),
        ),
    ];
    pages.extend(
        sections
            .into_iter()
            .filter(|(_, _, text)| !text.is_empty() && !report.is_quick),
    );
    if pages.is_empty() {
        return Err(format!("the documentation {INCOMPLETE}").into());
    }
    // Read all pages before writing any, so that they always show the same run.
    let mut texts = BTreeMap::new();
    for (name, begin, written) in &pages {
        let file = repository.join(name);
        let text = texts
            .remove(&file)
            .map_or_else(|| std::fs::read_to_string(&file), Ok);
        let text = text.map_err(|error| format!("{name}: {error}"))?;
        let text = replaced(&text, begin, written)
            .ok_or_else(|| format!("{name} lacks the lines {begin:?} and {END:?}"))?;
        texts.insert(file, text);
    }
    for (name, plot) in plots {
        texts.insert(repository.join("docs").join(name), plot);
    }
    for (file, text) in texts {
        std::fs::write(file, text)?;
    }
    Ok(())
}

/// The page with another text between the marks.
fn replaced(page: &str, begin: &str, written: &str) -> Option<String> {
    let (before, rest) = page.split_once(begin)?;
    let (_, after) = rest.split_once(END)?;
    Some(format!("{before}{begin}\n{written}\n{END}{after}"))
}

#[cfg(test)]
mod tests {
    use super::super::growth::tests::grown;
    use super::super::report::tests::{example, whole};
    use super::*;

    #[test]
    fn both_pages_and_the_plot_are_written_or_none() {
        let folder = tempfile::tempdir().expect("a folder");
        let file = |name| folder.path().join(name);
        std::fs::create_dir(file("docs")).expect("a folder");
        let page = format!("# Page\n\n{BEGIN}{END}\n");
        std::fs::write(file("docs/benchmarks.md"), &page).expect("a page");
        std::fs::write(file("README.md"), "no marks").expect("a page");
        let read = |name| std::fs::read_to_string(file(name)).expect(name);

        let refused = write(&whole(), folder.path()).expect_err("no marks");
        assert!(
            refused
                .to_string()
                .starts_with("README.md lacks the lines ")
        );
        assert_eq!(read("docs/benchmarks.md"), page);

        std::fs::write(file("README.md"), &page).expect("a page");
        assert!(
            write(&example(), folder.path()).is_err(),
            "figures are missing"
        );
        write(&whole(), folder.path()).expect("written");
        assert!(read("docs/benchmarks.md").contains("## Three nodes"));
        assert!(read("README.md").contains("| 2.2 s |"));
        assert!(read("docs/benchmarks.svg").starts_with("<svg "));
    }

    #[test]
    fn growth_needs_and_writes_only_its_own_page() {
        let folder = tempfile::tempdir().expect("a folder");
        let docs = folder.path().join("docs");
        std::fs::create_dir(&docs).expect("a folder");
        std::fs::write(docs.join("scaling.md"), format!("{BEGIN}{END}")).expect("a page");
        let quick = Report {
            is_quick: true,
            ..grown()
        };
        assert!(write(&quick, folder.path()).is_err());
        write(&grown(), folder.path()).expect("written");
        let read = |name| std::fs::read_to_string(docs.join(name)).expect(name);
        assert!(read("scaling.md").contains("### Connections"));
        assert!(read("scaling.svg").starts_with("<svg "));
        assert!(!docs.join(PLOT).exists());
    }

    #[test]
    fn text_around_the_marks_stays() {
        let page = format!("a\n{BEGIN}\nold\n\n{END}\nb\n");
        let written = replaced(&page, BEGIN, "new\n").expect("marks");
        assert_eq!(written, format!("a\n{BEGIN}\nnew\n\n{END}\nb\n"));
        assert_eq!(replaced("a\n", BEGIN, "new\n"), None);
    }

    #[test]
    fn the_pages_of_this_repository_have_the_marks() {
        let repository = Path::new(env!("CARGO_MANIFEST_DIR")).join("../..");
        for (name, begin) in [
            ("docs/scaling.md", BEGIN_OF_EVERYDAY),
            ("docs/sites.md", BEGIN_OF_DISTANCE),
            ("docs/benchmarks.md", BEGIN_OF_REPLICATED),
        ] {
            let page = std::fs::read_to_string(repository.join(name)).expect(name);
            assert!(replaced(&page, begin, "").is_some(), "{name}");
        }
        for name in ["docs/benchmarks.md", "docs/scaling.md", "README.md"] {
            let page = std::fs::read_to_string(repository.join(name)).expect(name);
            assert!(replaced(&page, BEGIN, "").is_some(), "{name}");
            let has_streams = replaced(&page, BEGIN_OF_STREAMS, "").is_some();
            assert_eq!(has_streams, name == "docs/benchmarks.md", "{name}");
            let has_fleets = replaced(&page, BEGIN_OF_FLEETS, "").is_some();
            assert_eq!(has_fleets, name == "docs/scaling.md", "{name}");
        }
    }
}
