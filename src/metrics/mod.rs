//! Prometheus metrics: the report of `herald status` in another form.
//!
//! Nothing is counted here: every scrape asks the driver for a report and turns it into samples, so
//! the numbers are those that status shows. MetalLB's and Cilium's names are there besides Herald's
//! own, because dashboards and alerts know them. Read `samples` for the names.

#[cfg(test)]
mod alerts;
mod cilium;
mod metallb;
pub(crate) mod metric;
pub(crate) mod samples;
pub(crate) mod text;
