//! What the headings of a table mean, and which row has them.

use super::sheet::Row;

#[derive(Clone, Copy, PartialEq)]
pub enum Column {
    Name,
    Password,
    Hash,
    Salt,
    Superuser,
    Disabled,
    Enabled,
    Status,
    Role,
    Group,
    ClientId,
    Description,
}

/// Headings without case, spaces and punctuation. Of several for the name, the first in this list counts.
const HEADINGS: [(Column, &[&str]); 12] = [
    (
        Column::Name,
        &[
            "username",
            "usernames",
            "userid",
            "user",
            "users",
            "login",
            "name",
            "names",
            "devicename",
            "deviceid",
            "device",
            "devices",
            "serialnumber",
            "serial",
            "hostname",
            "imei",
            "id",
        ],
    ),
    (
        Column::Password,
        &[
            "password",
            "passwords",
            "passwd",
            "pwd",
            "pass",
            "pw",
            "mqttpassword",
            "passwort",
            "kennwort",
        ],
    ),
    (Column::Hash, &["passwordhash", "hashedpassword"]),
    (Column::Salt, &["salt"]),
    (Column::Superuser, &["issuperuser", "superuser"]),
    (
        Column::Disabled,
        &[
            "disabled",
            "isdisabled",
            "inactive",
            "locked",
            "islocked",
            "blocked",
            "isblocked",
            "banned",
            "isbanned",
            "deleted",
            "isdeleted",
            "revoked",
            "isrevoked",
            "suspended",
        ],
    ),
    (
        Column::Enabled,
        &["enabled", "isenabled", "enable", "active", "isactive"],
    ),
    (Column::Status, &["status", "state"]),
    (Column::Role, &["role", "roles"]),
    (Column::Group, &["group", "groups"]),
    (Column::ClientId, &["clientid", "clientidentifier"]),
    (Column::Description, &["description"]),
];

const TITLE_ROWS_MAX: usize = 5;

pub fn simplified(heading: &str) -> String {
    heading
        .chars()
        .filter(|c| c.is_alphanumeric())
        .flat_map(char::to_lowercase)
        .collect()
}

/// The column with this heading, and the heading's rank. `for_name` is the value of `--name-column`.
pub fn column(heading: &str, for_name: Option<&str>) -> Option<(Column, usize)> {
    let heading = simplified(heading);
    if for_name.is_some_and(|wanted| simplified(wanted) == heading) {
        return Some((Column::Name, 0));
    }
    let mut known = HEADINGS
        .iter()
        .filter(|(column, _)| for_name.is_none() || *column != Column::Name);
    known.find_map(|(column, names)| {
        Some((*column, names.iter().position(|known| *known == heading)?))
    })
}

/// A title has several words, and a name rarely does.
pub fn is_title(row: &Row) -> bool {
    row.filled()
        .next()
        .is_some_and(|(_, cell)| cell.contains(' ') || cell.ends_with(':'))
}

/// A heading that can also be the name of a user or of a role.
pub fn is_common_word(cell: &str) -> bool {
    let is_state = matches!(
        column(cell, None),
        Some((Column::Disabled | Column::Enabled | Column::Status, _))
    );
    matches!(cell, "user" | "users" | "device" | "devices") || is_state && cell != "disabled"
}

/// The header, with its position among the rows.
pub fn header<'r>(rows: &'r [Row], for_name: Option<&str>) -> Option<(usize, &'r Row)> {
    // A headerless `sensor-1,secret,device` has no heading.
    let known = |row: &Row| {
        let cells = row
            .filled()
            .enumerate()
            .filter(|(place, (_, cell))| *place == 0 || !is_common_word(cell));
        cells
            .filter(|(_, (_, cell))| column(cell, for_name).is_some())
            .count()
    };
    let first = rows.iter().position(|row| !is_title(row) || known(row) > 0);
    let mut numbered = rows.iter().enumerate();
    // Below a title of one word.
    let named = numbered.clone().take(TITLE_ROWS_MAX).find(|(_, row)| {
        known(row) > 1
            || row
                .filled()
                .any(|(_, cell)| matches!(&*simplified(cell), "name" | "username"))
    });
    named.or_else(|| {
        numbered.find(|(at, row)| known(row) > 1 || (Some(*at) == first && known(row) == 1))
    })
}
