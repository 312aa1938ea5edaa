//! Gives each flush of a node a fixed time.

use std::path::Path;
use std::process::Command;
use std::time::Duration;

/// A preloaded library that replaces each flush with a sleep of FLUSH_US microseconds. A real flush on a busy disk
/// would add an unknown time. A write that includes its flush is prolonged to that time.
const SLOW_FLUSHES: &str = r"
#define _GNU_SOURCE
#include <fcntl.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>
int fsync(int file) { usleep(FLUSH_US); return 0; }
int fdatasync(int file) { usleep(FLUSH_US); return 0; }
int sync_file_range(int file, off_t offset, off_t length, unsigned int flags) {
    usleep(FLUSH_US);
    return 0;
}
ssize_t pwrite64(int file, const void *bytes, size_t length, off64_t offset) {
    struct timespec end;
    clock_gettime(CLOCK_MONOTONIC, &end);
    long ns = end.tv_nsec + FLUSH_US * 1000L;
    end = (struct timespec){end.tv_sec + ns / 1000000000, ns % 1000000000};
    ssize_t written = syscall(SYS_pwrite64, file, bytes, length, offset);
    if (written > 0 && fcntl(file, F_GETFL) & O_DSYNC) clock_nanosleep(CLOCK_MONOTONIC, TIMER_ABSTIME, &end, 0);
    return written;
}
";

/// Compiles a library in the folder, and returns the value for `LD_PRELOAD`.
///
/// # Panics
/// When the compiler fails.
#[must_use]
pub fn slow_flushes(compiler: &Path, folder: &Path, flush: Duration) -> String {
    let (source, library) = (folder.join("slow.c"), folder.join("slow.so"));
    std::fs::write(&source, SLOW_FLUSHES).expect("a file");
    let mut compile = Command::new(compiler);
    compile.arg(format!("-DFLUSH_US={}", flush.as_micros()));
    compile.args(["-shared", "-fPIC", "-o"]).arg(&library);
    let compiled = compile.arg(&source).status().expect("cc runs");
    assert!(compiled.success());
    library.display().to_string()
}
