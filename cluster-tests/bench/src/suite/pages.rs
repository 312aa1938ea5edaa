//! Writes the results into the documentation.

use std::path::Path;

use super::report::Report;
use super::{Failure, growth, markdown, plot};

/// The names of the plots, beside the pages that show them.
pub(super) const PLOT: &str = "benchmarks.svg";
pub(super) const GROWTH_PLOT: &str = "scaling.svg";

/// Why a run cannot be written into the documentation.
pub(super) const INCOMPLETE: &str = "needs a whole run or --only growth, without --quick";

const BEGIN: &str = "<!-- scripts/bench writes the text from here -->\n";
const END: &str = "<!-- to here -->";

/// Writes the pages whose figures the report has: `docs/benchmarks.md` with the README, and `docs/scaling.md`.
pub(super) fn write(report: &Report, repository: &Path) -> Result<(), Failure> {
    let (mut pages, mut plots) = (Vec::new(), Vec::new());
    if report.is_whole {
        let missing = "the documentation needs figures of mosquitto, which is not installed";
        pages.push(("docs/benchmarks.md", markdown::sections(report)));
        pages.push(("README.md", markdown::headlines(report).ok_or(missing)?));
        plots.push((PLOT, plot::processor_time(report).ok_or(missing)?));
    }
    if let Some(plot) = growth::plot(report).filter(|_| !report.is_quick) {
        let sections = [markdown::machine(report), growth::sections(report)];
        pages.push(("docs/scaling.md", sections.join("\n")));
        plots.push((GROWTH_PLOT, plot));
    }
    if pages.is_empty() {
        return Err(format!("the documentation {INCOMPLETE}").into());
    }
    // Read all pages before writing any, so that they always show the same run.
    let mut texts = Vec::new();
    for (name, written) in &pages {
        let file = repository.join(name);
        let text = std::fs::read_to_string(&file).map_err(|error| format!("{name}: {error}"))?;
        let text = replaced(&text, written)
            .ok_or_else(|| format!("{name} lacks the lines {BEGIN:?} and {END:?}"))?;
        texts.push((file, text));
    }
    for (name, plot) in plots {
        texts.push((repository.join("docs").join(name), plot));
    }
    for (file, text) in texts {
        std::fs::write(file, text)?;
    }
    Ok(())
}

/// The page with another text between the marks.
fn replaced(page: &str, written: &str) -> Option<String> {
    let (before, rest) = page.split_once(BEGIN)?;
    let (_, after) = rest.split_once(END)?;
    Some(format!("{before}{BEGIN}\n{written}\n{END}{after}"))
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
        let written = replaced(&page, "new\n").expect("marks");
        assert_eq!(written, format!("a\n{BEGIN}\nnew\n\n{END}\nb\n"));
        assert_eq!(replaced("a\n", "new\n"), None);
    }

    #[test]
    fn the_pages_of_this_repository_have_the_marks() {
        let repository = Path::new(env!("CARGO_MANIFEST_DIR")).join("../..");
        for name in ["docs/benchmarks.md", "docs/scaling.md", "README.md"] {
            let page = std::fs::read_to_string(repository.join(name)).expect(name);
            assert!(replaced(&page, "").is_some(), "{name}");
        }
    }
}
