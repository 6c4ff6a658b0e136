//! What makes every commit a release: stored data opens, programs keep working, and the manual is true.

mod archive;
mod baselines;
mod fixtures;
mod format_1;
mod held_up;
mod manual;
