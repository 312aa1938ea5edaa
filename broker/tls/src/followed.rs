//! Values that are made from certificate files, and made anew when the files change.
//!
//! The process has one list of these values, and one thread that polls their files. So every user of TLS gets its
//! renewed files in the same way, and [`in_use`] knows every certificate. A value leaves the list when it is dropped.

use std::fmt;
use std::ops::Deref;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, Once, PoisonError, Weak};
use std::time::Duration;

use tokio::sync::watch;

use crate::files::FileStamp;
use crate::{TlsError, Validity};

/// Polling interval for changes to the files.
const LOOK_INTERVAL: Duration = Duration::from_secs(2);

static ALL: Mutex<Vec<Weak<dyn Polled>>> = Mutex::new(Vec::new());
static POLLING: Once = Once::new();

/// The use of a certificate.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Role {
    /// A port of this node shows it.
    Server,
    /// This node shows it to a server.
    Client,
    /// This node trusts it.
    Authority,
}

/// A certificate in use.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct InUse {
    /// Its use.
    pub role: Role,
    /// The setting that names the file.
    pub setting: String,
    /// The file.
    pub file: PathBuf,
    /// Its dates, subject and fingerprint.
    pub validity: Validity,
}

impl InUse {
    /// Describes a certificate that was read from `file`.
    pub fn new(role: Role, setting: &str, file: &Path, validity: Validity) -> Self {
        Self {
            role,
            setting: setting.to_owned(),
            file: file.to_owned(),
            validity,
        }
    }
}

/// The certificates of one user of TLS.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Usage {
    /// The user, as the subject of a sentence: "listener tls".
    pub owner: String,
    /// The certificates in force.
    pub certificates: Vec<InUse>,
    /// Why the present files are not in force.
    pub failure: Option<TlsError>,
}

/// The result of reading the files once.
pub struct Loaded<T> {
    value: T,
    stamp: FileStamp,
    certificates: Vec<InUse>,
}

impl<T> Deref for Loaded<T> {
    type Target = T;

    fn deref(&self) -> &T {
        &self.value
    }
}

type Load<T> = Box<dyn Fn(&mut Vec<InUse>) -> Result<T, TlsError> + Send + Sync>;

/// A value that follows its files. If changed files cannot be used, the old value stays.
pub struct Followed<T> {
    owner: String,
    files: Vec<PathBuf>,
    load: Load<T>,
    current: watch::Sender<Arc<Loaded<T>>>,
    failure: Mutex<Option<TlsError>>,
    /// Keeps two reloads apart.
    reloading: Mutex<()>,
}

impl<T> fmt::Debug for Followed<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Followed").field(&self.files).finish()
    }
}

impl<T: Send + Sync + 'static> Followed<T> {
    /// Calls `load` now, and again whenever one of `files` has changed. `load` also lists the certificates that it uses.
    ///
    /// # Errors
    /// The first call of `load` fails.
    pub fn open(
        owner: &str,
        files: Vec<PathBuf>,
        load: impl Fn(&mut Vec<InUse>) -> Result<T, TlsError> + Send + Sync + 'static,
    ) -> Result<Arc<Self>, TlsError> {
        let load: Load<T> = Box::new(load);
        let followed = Arc::new(Self {
            owner: owner.to_owned(),
            current: watch::Sender::new(read(&files, &load)?),
            files,
            load,
            failure: Mutex::default(),
            reloading: Mutex::default(),
        });
        if !followed.files.is_empty() {
            let listed: Arc<dyn Polled> = followed.clone();
            locked(&ALL).push(Arc::downgrade(&listed));
            POLLING.call_once(start_polling);
        }
        Ok(followed)
    }

    /// The value in force.
    pub fn current(&self) -> Arc<Loaded<T>> {
        self.current.borrow().clone()
    }

    /// Announces each later value.
    pub fn changes(&self) -> watch::Receiver<Arc<Loaded<T>>> {
        self.current.subscribe()
    }

    /// Reads and checks the files; changes nothing.
    pub(crate) fn read_again(&self) -> Result<Arc<Loaded<T>>, TlsError> {
        read(&self.files, &self.load)
    }

    pub(crate) fn put_in_force(&self, loaded: Arc<Loaded<T>>) {
        self.current.send_replace(loaded);
        *locked(&self.failure) = None;
    }
}

fn read<T>(files: &[PathBuf], load: &Load<T>) -> Result<Arc<Loaded<T>>, TlsError> {
    // Take the stamp before reading, so that the next poll sees a concurrent change.
    let stamp = FileStamp::of(files);
    let mut certificates = Vec::new();
    let value = load(&mut certificates)?;
    crate::skipped::log_new();
    for used in &certificates {
        used.validity.warn_out_of_date(&used.file);
    }
    Ok(Arc::new(Loaded {
        value,
        stamp,
        certificates,
    }))
}

trait Polled: Send + Sync {
    fn follow(&self);
    fn usage(&self) -> Usage;
}

impl<T: Send + Sync + 'static> Polled for Followed<T> {
    /// Unusable files are tried again at each call, because their permissions may be corrected and their validity may
    /// begin. Each error is logged once.
    fn follow(&self) {
        let _reloading = locked(&self.reloading);
        if FileStamp::of(&self.files) == self.current().stamp {
            *locked(&self.failure) = None;
            return;
        }
        let owner = &self.owner;
        match self.read_again() {
            Ok(loaded) => {
                self.put_in_force(loaded);
                tracing::info!(files = ?self.files, "{owner} uses the new files");
            }
            Err(error) => {
                let before = locked(&self.failure).replace(error.clone());
                if before.as_ref() != Some(&error) {
                    tracing::warn!(%error, "{owner} keeps the old certificates: the changed files cannot be used");
                }
            }
        }
    }

    fn usage(&self) -> Usage {
        Usage {
            owner: self.owner.clone(),
            certificates: self.current().certificates.clone(),
            failure: locked(&self.failure).clone(),
        }
    }
}

pub(crate) fn locked<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

fn all() -> Vec<Arc<dyn Polled>> {
    let mut all = locked(&ALL);
    all.retain(|followed| followed.strong_count() > 0);
    all.iter().filter_map(Weak::upgrade).collect()
}

fn start_polling() {
    let thread = std::thread::Builder::new().name("certificates".to_owned());
    let started = thread.spawn(|| {
        loop {
            std::thread::sleep(LOOK_INTERVAL);
            follow_files();
        }
    });
    if let Err(error) = started {
        tracing::error!(%error, "no thread watches the certificate files: send SIGHUP after a change");
    }
}

/// Loads all changed files now. Blocks while it reads them.
pub fn follow_files() {
    for followed in all() {
        followed.follow();
    }
}

/// The certificates of this process, with one entry for each owner.
pub fn in_use() -> Vec<Usage> {
    let mut owners: Vec<Usage> = Vec::new();
    for usage in all().iter().map(|followed| followed.usage()) {
        let Some(known) = owners.iter_mut().find(|known| known.owner == usage.owner) else {
            owners.push(usage);
            continue;
        };
        known.failure = known.failure.take().or(usage.failure);
        for used in usage.certificates {
            let is_same = |other: &InUse| other.setting == used.setting && other.file == used.file;
            if !known.certificates.iter().any(is_same) {
                known.certificates.push(used);
            }
        }
    }
    owners
}
