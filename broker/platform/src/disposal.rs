//! Frees the space of large removed files in steps, on a thread of its own.
//!
//! The last close of a removed file frees all its blocks. With online discard, every flush on that disk waits meanwhile:
//! about 0.6 ms for each MiB on a virtual SSD.

use std::{
    fs::File,
    io,
    os::unix::fs::MetadataExt,
    sync::{
        LazyLock,
        atomic::{AtomicUsize, Ordering},
        mpsc::{SyncSender, sync_channel},
    },
    thread,
    time::Instant,
};

/// The bytes that one step frees.
const STEP_BYTES: u64 = 4 << 20;
/// The most files that wait. A further one is freed at once, by its last close.
const WAITING_MAX: usize = 32;

/// With more files than these, the steps follow each other without a pause.
const UNHURRIED_MAX: usize = 3;

/// The files that wait or shrink.
static FILES: AtomicUsize = AtomicUsize::new(0);

/// Without a thread the channel is closed, and every file is freed at once.
static WAITING: LazyLock<SyncSender<File>> = LazyLock::new(|| {
    let (sender, files) = sync_channel(WAITING_MAX);
    let free_all = || {
        for file in files {
            // After an error, closing the file frees the rest.
            let _ = shrink(file);
            FILES.fetch_sub(1, Ordering::Relaxed);
        }
    };
    let _ = thread::Builder::new()
        .name("disposal".into())
        .spawn(free_all);
    sender
});

/// Call this before closing a file that may have been removed, and that nobody reads any more. The file must be open
/// for writing. A file that still has a name, such as a hard link, stays as it is.
pub fn free_if_removed(file: &File) {
    let is_large_and_removed = file
        .metadata()
        .is_ok_and(|facts| facts.nlink() == 0 && facts.len() > STEP_BYTES);
    if is_large_and_removed
        && !crate::is_simulated()
        && let Ok(file) = file.try_clone()
    {
        FILES.fetch_add(1, Ordering::Relaxed);
        if WAITING.try_send(file).is_err() {
            FILES.fetch_sub(1, Ordering::Relaxed);
        }
    }
}

/// Whether a file is being freed. A caller with many files to remove waits for the end of that.
pub fn is_busy() -> bool {
    FILES.load(Ordering::Relaxed) > 0
}

fn shrink(file: File) -> io::Result<()> {
    let mut length = file.metadata()?.len();
    while length > 0 {
        length = length.saturating_sub(STEP_BYTES);
        let begun = Instant::now();
        file.set_len(length)?;
        // Leaves the disk to others for half of the time, unless files arrive faster than that allows.
        if FILES.load(Ordering::Relaxed) <= UNHURRIED_MAX {
            thread::sleep(begun.elapsed());
        }
    }
    Ok(())
}
