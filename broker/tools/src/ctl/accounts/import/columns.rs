//! The users in a CSV file: lays out the columns, and reads one user from each row.

use super::{
    Import,
    catalog::{Catalog, Link, Origin, Secret, User},
    cells::{self, intact, intact_secret},
    headings::{Column, column, header, is_common_word, is_title, simplified},
    restrictions::{Table, is_out_of_use, names_login, restricts},
    sheet::{self, Row, SAMPLE_ROWS, Sheet},
};
use crate::ctl::output::{list, name};

const UNKNOWN_FORMAT: &str = "the format is unknown. The import reads CSV, the JSON of EMQX 5, and mosquitto's files. \
    If these are names, give --columns name";

/// The meaning of the cells of a file.
#[derive(Default)]
struct Layout {
    /// By the position of the cell. `None`: ignored.
    columns: Vec<Option<Column>>,
    /// The positions that have a heading.
    headed: Vec<usize>,
    /// The columns with unknown headings, apart from those of `--ignore-column`.
    unknown: Vec<(usize, String)>,
    table: Table,
    /// The header's line, and its cells.
    header: Option<(usize, Vec<String>)>,
    /// The header has spaces around its separators, so those around a password are not part of it.
    is_padded: bool,
}

pub fn read(text: &str, file: Origin, import: &Import, catalog: &mut Catalog) {
    let for_name = import.name_column.as_deref();
    let fit = |row: &Row| match import.columns.len() {
        0 => row
            .filled()
            .filter(|(_, cell)| column(cell, for_name).is_some())
            .count(),
        columns => usize::from(row.cells.len() == columns),
    };
    let sheet = Sheet::new(text, fit);
    let sample: Vec<_> = sheet.rows().take(SAMPLE_ROWS).flatten().collect();
    let layout = match Layout::find(&sample, file, import, catalog) {
        Ok(layout) => layout,
        Err((line, why)) => return catalog.findings.error(file.at(line), why),
    };
    for row in sheet.rows() {
        let row = match row {
            Ok(row) => row,
            Err(error) => return catalog.findings.error(file, error.to_string()),
        };
        let is_header = |(line, cells): &(usize, Vec<String>)| {
            row.line <= *line
                || (cells.len() > 1
                    && row
                        .filled()
                        .map(|(_, cell)| cell)
                        .eq(cells.iter().map(String::as_str)))
        };
        if layout.header.as_ref().is_some_and(is_header) {
            continue;
        }
        match layout.user(&row, file.at(row.line), import, catalog) {
            Ok(user) => catalog.users.push(user),
            Err(Mistake::Row(why)) => catalog.findings.error(file.at(row.line), why),
            Err(Mistake::Options(why)) => return catalog.findings.error(file, why),
        }
    }
}

/// The reason why a row has no user.
pub enum Mistake {
    Row(String),
    /// An option is missing, which concerns all rows.
    Options(String),
}

impl From<String> for Mistake {
    fn from(why: String) -> Self {
        Mistake::Row(why)
    }
}

fn are_of_other_format(rows: &[Row]) -> bool {
    let is_foreign = |row: &&Row| cells::is_of_other_format(row.cells.as_slice());
    rows.iter().filter(is_foreign).count() * 2 > rows.len()
}

impl Layout {
    fn find(
        rows: &[Row],
        file: Origin,
        import: &Import,
        catalog: &mut Catalog,
    ) -> Result<Layout, (usize, String)> {
        let for_name = import.name_column.as_deref();
        if !import.columns.is_empty() {
            let headings = import.columns.iter().map(String::as_str).enumerate();
            if let Some((_, unknown)) = headings
                .clone()
                .find(|(_, text)| !text.is_empty() && column(text, None).is_none())
            {
                return Err((
                    0,
                    format!(
                        "--columns: {} is unknown. Leave the name of an unused column empty",
                        name(unknown)
                    ),
                ));
            }
            return Layout::of(headings, None)
                .map(|(layout, _)| layout)
                .map_err(|why| (0, why));
        }
        let Some((at, row)) = header(rows, for_name) else {
            return match for_name {
                Some(heading) => Err((0, format!("no column has the heading {}", name(heading)))),
                None => Layout::without_header(rows, file, catalog),
            };
        };
        if row.filled().count() == 1 && are_of_other_format(rows) {
            return Err((0, UNKNOWN_FORMAT.to_owned()));
        }
        if row.filled().all(|(_, cell)| is_common_word(cell)) {
            let why = "this line is read as the header. If it is a user, give --columns name";
            catalog.findings.warning(file.at(row.line), why);
        }
        let headings = row.filled().filter(|(_, it)| !import.ignores(it));
        let (mut layout, ignored) =
            Layout::of(headings, for_name).map_err(|why| (row.line, why))?;
        layout.headed = row.filled().map(|(at, _)| at).collect();
        let has_secret = layout
            .columns
            .iter()
            .any(|it| matches!(it, Some(Column::Password | Column::Hash)));
        for (at, heading) in row
            .filled()
            .filter(|(_, it)| !import.ignores(it) && column(it, for_name).is_none())
        {
            if cells::may_be_secret(&simplified(heading)) && !has_secret {
                let why = "may have the passwords, but the users get generated ones. To use it, call it password \
                           or password_hash, and give --replace";
                catalog.findings.warning(
                    file.at(row.line),
                    format!("the column {} {why}", name(heading)),
                );
            }
            layout.unknown.push((at, heading.to_owned()));
        }
        if has_secret {
            layout.table = Table::OfLogins;
        }
        for title in &rows[..at] {
            catalog.findings.warning(
                file.at(title.line),
                "this line is above the header, and is left out",
            );
        }
        if !ignored.is_empty() {
            catalog.findings.warning(
                file.at(row.line),
                format!("unused columns: {}", list(&ignored)),
            );
        }
        layout.header = Some((
            row.line,
            row.filled().map(|(_, cell)| cell.to_owned()).collect(),
        ));
        layout.is_padded = row.cells.iter().any(|cell| cell.trim() != cell);
        Ok(layout)
    }

    /// Also returns the headings that mean nothing.
    fn of<'a>(
        headings: impl Iterator<Item = (usize, &'a str)>,
        for_name: Option<&str>,
    ) -> Result<(Layout, Vec<String>), String> {
        let headings: Vec<_> = headings
            .map(|(at, text)| (at, text, column(text, for_name)))
            .collect();
        let ranks = headings
            .iter()
            .filter_map(|(_, _, found)| found.filter(|(column, _)| *column == Column::Name));
        let Some(best) = ranks.map(|(_, rank)| rank).min() else {
            return Err(
                "no column has a heading for the user name. Call it name, or give --name-column. \
                        If this row is a user, give --columns"
                    .to_owned(),
            );
        };
        let (mut layout, mut ignored) = (Layout::default(), Vec::new());
        for (at, text, found) in headings {
            let found = found.filter(|(column, rank)| *column != Column::Name || *rank == best);
            let column = found.map(|(column, _)| column);
            match column {
                None => ignored.push(name(text)),
                Some(
                    Column::Role
                    | Column::Group
                    | Column::Disabled
                    | Column::Enabled
                    | Column::Status,
                ) => {}
                Some(_) if layout.columns.contains(&column) => {
                    return Err(format!("there are two columns for {}", name(text)));
                }
                Some(_) => {}
            }
            layout.columns.resize(at, None);
            layout.columns.push(column);
            layout.headed.push(at);
        }
        Ok((layout, ignored))
    }

    /// A list of names. Nothing tells whether a second column is a password or a place, so it is not guessed.
    fn without_header(
        rows: &[Row],
        file: Origin,
        catalog: &mut Catalog,
    ) -> Result<Layout, (usize, String)> {
        let Some((first, rest)) = rows.split_first() else {
            return Ok(Layout::default());
        };
        let has_password = |row: &Row| row.cells.as_slice().matches(':').count() == 1;
        let at = match first.filled().collect::<Vec<_>>()[..] {
            _ if are_of_other_format(rows) => {
                return Err((0, UNKNOWN_FORMAT.to_owned()));
            }
            _ if rows.iter().filter(|row| has_password(row)).count() * 2 > rows.len() => {
                let why = "this looks like user:password. If no line has a hash yet, import a copy of the file after \
                           mosquitto_passwd -U COPY. \
                           If these are names, give --columns name";
                return Err((first.line, why.to_owned()));
            }
            [_] if is_title(first) && !rest.is_empty() && !rest.iter().all(is_title) => {
                let why = "this looks like a title or an unknown heading. Remove it, or give it to --name-column. \
                           If it is a user, give --columns name";
                return Err((first.line, why.to_owned()));
            }
            [(at, cell)] => {
                let others =
                    Vec::from_iter(rest.iter().filter_map(|it| Some(it.filled().next()?.1)));
                if cells::is_odd_one(cell, &others) {
                    let cell = name(cell);
                    let why = format!(
                        "{cell} is unlike the other names, and becomes a user. If it is a heading, give --name-column {cell}"
                    );
                    catalog.findings.warning(file.at(first.line), why);
                }
                at
            }
            _ => {
                let why = "there are several columns, but no known heading. Add a header such as name,password,role, \
                           or give --name-column HEADING, or --columns name,password,role";
                return Err((first.line, why.to_owned()));
            }
        };
        Layout::of([(at, "name")].into_iter(), None)
            .map(|(layout, _)| layout)
            .map_err(|why| (0, why))
    }

    /// The spaces around a secret belong to it, but not the formula that keeps it text in a spreadsheet.
    fn secret<'c>(&self, written: &'c str) -> Result<&'c str, String> {
        let cell = if self.is_padded {
            written.trim()
        } else {
            written
        };
        let text = cell.strip_circumfix("=\"", '"');
        intact_secret(text.unwrap_or(cell))
    }

    /// An export writes NULL as an empty cell, and a login query with `WHERE enabled` refuses such a user.
    fn empty_enabled_column(&self, row: &Row) -> Option<usize> {
        (0..self.columns.len()).find(|at| {
            self.columns[*at] == Some(Column::Enabled) && row.filled().all(|(of, _)| of != *at)
        })
    }

    fn user(
        &self,
        row: &Row,
        origin: Origin,
        import: &Import,
        catalog: &mut Catalog,
    ) -> Result<User, Mistake> {
        let mut user = User {
            origin,
            ..User::default()
        };
        let (mut password, mut hash, mut salt) = ("", "", "");
        for (at, written) in row.cells.iter().enumerate() {
            let cell = sheet::value(written);
            if cell.is_empty() {
                continue;
            }
            if written.trim().contains('\n')
                && self
                    .columns
                    .get(at)
                    .is_some_and(|column| column.is_some_and(|c| c != Column::Description))
            {
                return Err(format!(
                    "column {} goes on in the next line: is a quotation mark missing?",
                    at + 1
                )
                .into());
            }
            match self.columns.get(at).copied().flatten() {
                Some(Column::Name) => user.name = intact(cell)?.to_owned(),
                Some(Column::ClientId) if cell == "*" && self.is_of_vernemq() => {}
                Some(Column::ClientId) => user.client_id = intact(cell)?.to_owned(),
                Some(Column::Password) => password = self.secret(written)?,
                Some(Column::Hash) => hash = self.secret(written)?,
                Some(Column::Salt) => salt = self.secret(written)?,
                Some(Column::Superuser) => user.superuser = flag(cell, at)?,
                Some(Column::Disabled) => user.disabled |= !is_absent(cell) && flag(cell, at)?,
                Some(Column::Enabled) => user.disabled |= !is_enabled_by(cell, origin, catalog),
                Some(Column::Status) => user.disabled |= is_disabled_by(cell, origin, catalog),
                Some(Column::Role) => add_links(intact(cell)?, &mut user.roles),
                Some(Column::Group) => add_links(intact(cell)?, &mut user.groups),
                Some(Column::Description) => user.text_description = cell.to_owned(),
                None if self.headed.contains(&at) => {
                    if let Some((_, heading)) = self.unknown.iter().find(|(of, _)| *of == at)
                        && restricts(&simplified(heading), cell, self.table)
                    {
                        unapplied("column", heading, cell, origin, catalog)?;
                    }
                }
                None => return Err(format!("column {} has a value, but no heading", at + 1).into()),
            }
        }
        if user.name.is_empty() {
            return Err("the name is missing".to_owned().into());
        }
        if let Some(at) = self.empty_enabled_column(row).filter(|_| !user.disabled) {
            let why = format!("users for whom column {} is empty are enabled", at + 1);
            catalog.findings.warning_once(origin.at(0), why);
        }
        if user.name.contains(|c| matches!(c, '\u{300}'..='\u{36f}')) {
            let why = "the name has an accent as a character of its own (NFD). Clients must send it in that form";
            catalog.findings.warning(origin, why);
        }
        if password.trim() != password {
            catalog
                .findings
                .warning(origin, "the spaces around the password are part of it");
        }
        user.secret = match (password, hash) {
            ("", "") if self.columns.contains(&Some(Column::Hash)) => {
                return Err("the hash is missing".to_owned().into());
            }
            ("", "") => Secret::Generated,
            _ => import.hashing.secret([password, hash, salt], catalog)?,
        };
        Ok(user)
    }

    /// In VerneMQ's table, the client identifier `*` means any.
    fn is_of_vernemq(&self) -> bool {
        let mut headings = self.header.iter().flat_map(|(_, cells)| cells);
        headings.any(|heading| {
            ["mountpoint", "publishacl", "subscribeacl"].contains(&&*simplified(heading))
        })
    }
}

/// Reports a column or key that seems to limit a login. Only a clear yes, no or "blocked" about the login itself stops
/// the import, because all else can also describe a device.
pub fn unapplied(
    kind: &str,
    heading: &str,
    cell: &str,
    origin: Origin,
    catalog: &mut Catalog,
) -> Result<(), Mistake> {
    let what = format!("{kind} {}", name(heading));
    let why = format!(
        "the {what} seems to limit a login, and the import cannot apply it. Express it with roles or the column \
         disabled, and give --ignore-column"
    );
    if names_login(&simplified(heading))
        && (flag(cell, 0).is_ok() || is_out_of_use(cell) == Ok(true))
    {
        return Err(Mistake::Options(why));
    }
    catalog.findings.warning_once(origin.at(0), why);
    Ok(())
}

/// Whether a status disables its user. An unknown word, such as the state in an address, causes a warning.
pub fn is_disabled_by(status: &str, origin: Origin, catalog: &mut Catalog) -> bool {
    is_out_of_use(status).unwrap_or_else(|why| {
        catalog.findings.warning_once(origin.at(0), why);
        false
    })
}

/// Reads a cell under a heading such as `active`, which can also have a status or a date.
pub fn is_enabled_by(cell: &str, origin: Origin, catalog: &mut Catalog) -> bool {
    flag(cell, 0).unwrap_or_else(|_| !is_disabled_by(cell, origin, catalog))
}

/// Whether the cell is an export's way to write no value.
fn is_absent(cell: &str) -> bool {
    ["null", "\\n", "none", "never", "n/a", "-"]
        .iter()
        .any(|word| word.eq_ignore_ascii_case(cell))
}

/// The error does not quote the cell: in a row that has slipped, it may be a password.
pub fn flag(cell: &str, at: usize) -> Result<bool, String> {
    match cell.to_ascii_lowercase().as_str() {
        "true" | "yes" | "1" | "t" | "y" | "wahr" | "ja" => Ok(true),
        "false" | "no" | "0" | "f" | "n" | "falsch" | "nein" => Ok(false),
        _ => Err(format!("column {} is neither true nor false", at + 1)),
    }
}

fn add_links(cell: &str, links: &mut Vec<Link>) {
    for name in cell.split([',', ';', '|']).map(str::trim) {
        if !name.is_empty() && links.iter().all(|link| link.name != name) {
            links.push(Link::to(name));
        }
    }
}
