//! Figures for operators: metrics for Prometheus, the history for plots, and totals for lists.

pub(crate) mod history;
pub(crate) mod metrics;
pub(crate) mod totals;
