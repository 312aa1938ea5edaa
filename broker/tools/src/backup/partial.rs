//! A backup on its way to disk. Only its owner can read it, and it gets its name when it is complete.

use super::{Contents, file::has_items};
use std::{
    fs::{self, File},
    io,
    os::unix::fs::OpenOptionsExt,
    path::{Path, PathBuf},
};

/// Removes the file when it is dropped unfinished.
pub struct Partial {
    /// The file under its temporary name.
    pub file: File,
    path: PathBuf,
    target: PathBuf,
}

/// The directory in which `path` is, or would be created.
pub fn folder_of(path: &Path) -> &Path {
    let parent = path.parent().filter(|parent| *parent != Path::new(""));
    parent.unwrap_or(Path::new("."))
}

impl Partial {
    /// Creates a temporary file beside `target`.
    pub fn create(target: &Path) -> io::Result<Self> {
        if fs::symlink_metadata(target).is_ok_and(|found| !found.is_file()) {
            return Err(io::Error::other("not a regular file"));
        }
        let path = target.with_extension(format!("{:08x}.partial", rand::random::<u32>()));
        let mut options = File::options();
        options.read(true).write(true).create_new(true).mode(0o600);
        Ok(Self {
            file: options.open(&path)?,
            path,
            target: target.to_owned(),
        })
    }

    /// Checks the file, and durably puts it in the place of the target.
    pub fn finish(self) -> io::Result<Contents> {
        self.file.sync_all()?;
        let contents = Contents::of(&self.file)?;
        // A cluster that has lost its disks is empty, and its nightly backup still runs.
        if contents.is_empty() && self.target.try_exists()? && has_items(File::open(&self.target)?)?
        {
            return Err(io::Error::other(
                "the new backup is empty, so this one is kept. If the cluster should be empty, move the file away",
            ));
        }
        fs::rename(&self.path, &self.target)?;
        // A folder that the user may write but not list cannot be flushed.
        if let Ok(folder) = File::open(folder_of(&self.target)) {
            folder.sync_all()?;
        }
        Ok(contents)
    }
}

impl Drop for Partial {
    fn drop(&mut self) {
        let _ = fs::remove_file(&self.path);
    }
}
