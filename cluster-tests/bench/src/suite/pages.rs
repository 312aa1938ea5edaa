//! Writes the results into the documentation.
//!
//! Several parts measure the same thing, each with a slightly different result. So the documentation gets a summary of
//! each optional part, without the figures that another part gives. A run's `results.md` has them all.

use std::collections::BTreeMap;
use std::path::Path;

use super::report::{Part, Report};
use super::{
    Failure, absent, backlog, distance, everyday, fleet, growth, markdown, plot, replicated,
    streams,
};

/// The names of the plots, beside the pages that show them.
pub(super) const PLOT: &str = "benchmarks.svg";
pub(super) const GROWTH_PLOT: &str = "scaling.svg";

/// Why a run cannot be written into the documentation.
pub(super) const INCOMPLETE: &str = "needs a whole run, or --only with one of growth, streams, fleet, everyday, distance, replicated, backlog and absent, without --quick";

/// The page for users: the headline figures, and those for sizing.
const PERFORMANCE: &str = "docs/reference/benchmarks.md";
/// The page with all other figures.
const FIGURES: &str = "docs/internals/figures.md";
const BEGIN: &str = "<!-- scripts/bench writes the text from here -->\n";
const END: &str = "<!-- to here -->";

/// Makes the text of one part.
type Text = fn(&Report) -> String;

/// Where in the documentation a text goes.
#[derive(Clone, Copy)]
enum Place {
    Page(&'static str),
    /// The text before this heading goes to [`PERFORMANCE`], and the rest to [`FIGURES`].
    DividedAt(&'static str),
}

impl Place {
    /// Each page of this place, with its share of the text.
    fn shares(self, text: &str) -> Vec<(&'static str, String)> {
        match self {
            Self::Page(page) => vec![(page, text.to_owned())],
            Self::DividedAt(heading) => {
                let (front, rest) = text.split_at(text.find(heading).unwrap_or(text.len()));
                let front = format!("{}\n", front.trim_end());
                vec![(PERFORMANCE, front), (FIGURES, rest.to_owned())]
            }
        }
    }
}

/// The place of the parts of the default run.
const DEFAULT_PLACE: Place = Place::DividedAt("## One node");

/// The place and the text of each part that the default run leaves out.
const OPTIONAL_PARTS: [(Part, Place, Text); 8] = [
    (Part::Growth, Place::Page(FIGURES), growth::summary),
    (Part::Streams, Place::Page(FIGURES), streams::summary),
    (
        Part::Fleet,
        Place::DividedAt("## Measured fleets"),
        fleet::summary,
    ),
    (
        Part::Everyday,
        Place::DividedAt("### Into a stream"),
        everyday::summary,
    ),
    (Part::Replicated, Place::Page(FIGURES), replicated::summary),
    (Part::Backlog, Place::Page(PERFORMANCE), backlog::section),
    (Part::Absent, Place::Page(PERFORMANCE), absent::section),
    (
        Part::Distance,
        Place::Page("docs/internals/distance.md"),
        distance::summary,
    ),
];

fn begin_of(part: Part) -> String {
    format!(
        "<!-- scripts/bench --only {} writes the text from here -->\n",
        part.name()
    )
}

/// Writes the pages whose figures the report has: [`PERFORMANCE`], [`FIGURES`], the README and `docs/internals/distance.md`.
pub(super) fn write(report: &Report, repository: &Path) -> Result<(), Failure> {
    let mut pages = Vec::new();
    let mut plots = Vec::new();
    if report.is_whole {
        let missing = "the documentation needs figures of mosquitto, which is not installed";
        let headlines = markdown::headlines(report).ok_or(missing)?;
        // The README's table is the last paragraph of its text.
        let table = headlines.rsplit("\n\n").next().unwrap_or_default();
        let sections = markdown::sections(report);
        let text = format!("## Headline figures\n\n{table}\n{sections}");
        for (page, share) in DEFAULT_PLACE.shares(&text) {
            pages.push((page, BEGIN.to_owned(), share));
        }
        pages.push(("README.md", BEGIN.to_owned(), headlines));
        plots.push((PLOT, plot::processor_time(report).ok_or(missing)?));
    }
    if !report.is_quick {
        plots.extend(growth::plot(report).map(|plot| (GROWTH_PLOT, plot)));
        for (part, place, text) in OPTIONAL_PARTS {
            if report.of(part).next().is_some() {
                for (page, share) in place.shares(&text(report)) {
                    pages.push((page, begin_of(part), share));
                }
            }
        }
    }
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
        texts.insert(repository.join(FIGURES).with_file_name(name), plot);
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
    fn all_pages_and_the_plot_are_written_or_none() {
        let folder = tempfile::tempdir().expect("a folder");
        let file = |name| folder.path().join(name);
        std::fs::create_dir_all(file("docs/reference")).expect("a folder");
        std::fs::create_dir_all(file("docs/internals")).expect("a folder");
        let page = format!("# Page\n\n{BEGIN}{END}\n");
        std::fs::write(file(PERFORMANCE), &page).expect("a page");
        std::fs::write(file(FIGURES), &page).expect("a page");
        std::fs::write(file("README.md"), "no marks").expect("a page");
        let read = |name| std::fs::read_to_string(file(name)).expect(name);

        let refused = write(&whole(), folder.path()).expect_err("no marks");
        assert!(
            refused
                .to_string()
                .starts_with("README.md lacks the lines ")
        );
        assert_eq!(read(PERFORMANCE), page);
        assert_eq!(read(FIGURES), page);

        std::fs::write(file("README.md"), &page).expect("a page");
        assert!(
            write(&example(), folder.path()).is_err(),
            "figures are missing"
        );
        write(&whole(), folder.path()).expect("written");
        assert!(read(PERFORMANCE).contains("## Headline figures\n\n| figure |"));
        assert!(!read(PERFORMANCE).contains("## Three nodes"));
        assert!(read(FIGURES).contains("## Three nodes"));
        assert!(read("README.md").contains("| 2.2 s |"));
        assert!(read("docs/internals/benchmarks.svg").starts_with("<svg "));
    }

    #[test]
    fn growth_needs_and_writes_only_its_own_section() {
        let folder = tempfile::tempdir().expect("a folder");
        let docs = folder.path().join("docs/internals");
        std::fs::create_dir_all(&docs).expect("a folder");
        let others = format!("{BEGIN}kept{END}");
        let page = format!("{others}{}{END}", begin_of(Part::Growth));
        std::fs::write(docs.join("figures.md"), page).expect("a page");
        let quick = Report {
            is_quick: true,
            ..grown()
        };
        assert!(write(&quick, folder.path()).is_err());
        write(&grown(), folder.path()).expect("written");
        let read = |name| std::fs::read_to_string(docs.join(name)).expect(name);
        assert!(read("figures.md").starts_with(&others));
        assert!(read("figures.md").contains("| 10,100 connections | 80 |"));
        assert!(read("scaling.svg").starts_with("<svg "));
        assert!(!docs.join(PLOT).exists());
    }

    #[test]
    fn a_text_is_divided_before_the_heading() {
        let place = Place::DividedAt("## B");
        let shares = |front: &str, rest: &str| {
            vec![(PERFORMANCE, front.to_owned()), (FIGURES, rest.to_owned())]
        };
        assert_eq!(place.shares("a\n\n## B\n"), shares("a\n", "## B\n"));
        assert_eq!(place.shares("a\n"), shares("a\n", ""));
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
        let optional = OPTIONAL_PARTS.map(|(part, place, _)| (place, begin_of(part)));
        let default =
            [DEFAULT_PLACE, Place::Page("README.md")].map(|place| (place, BEGIN.to_owned()));
        for (place, begin) in optional.into_iter().chain(default) {
            for (name, _) in place.shares("") {
                let page = std::fs::read_to_string(repository.join(name)).expect(name);
                assert!(replaced(&page, &begin, "").is_some(), "{name}: {begin}");
            }
        }
    }
}
