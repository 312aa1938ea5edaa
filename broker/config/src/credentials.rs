//! The credentials layer: a file in systemd's directory of credentials sets the secret setting of the same name.
//!
//! Keys and password files need no layer, because their settings can name a path in that directory.

use std::ffi::OsString;
use std::io;
use std::path::Path;

use super::load::Layers;
use super::origin::{Origin, Problem};
use super::settings::Setting;
use super::suggest::nearly_equal;
use super::value::Input;
use super::{SETTINGS, file};

const VARIABLE: &str = "CREDENTIALS_DIRECTORY";

/// Reads the credentials into the layers, if the environment names their directory.
pub(super) fn read(environment: &[(OsString, OsString)], layers: &mut Layers) {
    let mut given = environment.iter().filter(|(_, value)| !value.is_empty());
    let Some((_, dir)) = given.find(|(name, _)| name == VARIABLE) else {
        return;
    };
    let dir = Path::new(dir);
    if let Err(error) = read_directory(dir, layers) {
        let message = format!("{} cannot be read: {error}", dir.display());
        let at = Origin::Variable(VARIABLE.to_owned());
        layers.problems.push(Problem::new(at, message));
    }
}

fn read_directory(dir: &Path, layers: &mut Layers) -> io::Result<()> {
    let secrets: Vec<&str> = SETTINGS
        .iter()
        .filter(|setting| (setting.slot)(&mut layers.config).is_secret())
        .map(|setting| setting.key)
        .collect();
    for entry in dir.read_dir()? {
        let name = entry?.file_name().to_string_lossy().into_owned();
        let meant = nearly_equal(&name, secrets.iter().copied());
        let Some(setting) = meant.and_then(Setting::find) else {
            continue;
        };
        let text = match name == setting.key {
            true => file::text_of(&dir.join(&name)),
            // Ignoring a mistyped name would leave the HTTP API without its token.
            false => Err(format!("unknown setting; did you mean {:?}?", setting.key)),
        };
        let at = Origin::Credential(name);
        match text {
            Ok(text) => {
                let secret = text.trim();
                layers.set(setting, &Input::word(at, secret));
            }
            Err(message) => layers.problems.push(Problem::new(at, message)),
        }
    }
    Ok(())
}
