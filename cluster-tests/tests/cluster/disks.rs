//! Disks that are slow, nearly full or full.

mod full;
mod nearly_full;

mod long {
    mod slow;
}
