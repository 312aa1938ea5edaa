//! Gives each flush of a node a fixed time, or a delay.

use std::path::Path;
use std::time::Duration;

use crate::compiler::compile_c;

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

/// A preloaded library that sleeps for FLUSH_US microseconds before each flush, and before each write that includes its flush.
/// A process that is killed meanwhile has not made those bytes durable.
const DELAYED_FLUSHES: &str = r"
#define _GNU_SOURCE
#include <fcntl.h>
#include <sys/syscall.h>
#include <unistd.h>
int fsync(int file) { usleep(FLUSH_US); return syscall(SYS_fsync, file); }
int fdatasync(int file) { usleep(FLUSH_US); return syscall(SYS_fdatasync, file); }
ssize_t pwrite64(int file, const void *bytes, size_t length, off64_t offset) {
    if (fcntl(file, F_GETFL) & O_DSYNC) usleep(FLUSH_US);
    return syscall(SYS_pwrite64, file, bytes, length, offset);
}
";

/// Compiles a library in the folder, and returns the value for `LD_PRELOAD`. A node with it does not survive a power cut.
///
/// # Panics
/// When the compiler fails.
#[must_use]
pub fn slow_flushes(compiler: &Path, folder: &Path, flush: Duration) -> String {
    compile_library(compiler, SLOW_FLUSHES, flush, &folder.join("slow.so"))
}

/// Like [`slow_flushes`], but each flush really happens, after `delay`.
///
/// # Panics
/// When the compiler fails.
#[must_use]
pub fn delayed_flushes(compiler: &Path, folder: &Path, delay: Duration) -> String {
    compile_library(compiler, DELAYED_FLUSHES, delay, &folder.join("delayed.so"))
}

fn compile_library(compiler: &Path, source: &str, flush: Duration, library: &Path) -> String {
    let flush_us = format!("-DFLUSH_US={}", flush.as_micros());
    compile_c(compiler, source, &[&flush_us, "-shared", "-fPIC"], library);
    library.display().to_string()
}
