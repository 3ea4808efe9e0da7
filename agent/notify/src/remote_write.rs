//! Version 1.0 of the remote write protocol of Prometheus: a protobuf message in one block of Snappy.

use std::io;

use prost::Message as _;
use qb_model::Millis;

use crate::post::{Post, public_url};

/// The present value of one series.
#[derive(Debug, Clone, PartialEq)]
pub struct Series {
    /// The metric.
    pub name: String,
    /// Its labels, with names that differ.
    pub labels: Vec<(String, String)>,
    /// The value.
    pub value: f64,
}

#[derive(prost::Message)]
struct WriteRequest {
    #[prost(message, repeated, tag = "1")]
    timeseries: Vec<TimeSeries>,
}

#[derive(prost::Message)]
struct TimeSeries {
    #[prost(message, repeated, tag = "1")]
    labels: Vec<Label>,
    #[prost(message, repeated, tag = "2")]
    samples: Vec<Sample>,
}

#[derive(prost::Message)]
struct Label {
    #[prost(string, tag = "1")]
    name: String,
    #[prost(string, tag = "2")]
    value: String,
}

#[derive(prost::Message)]
struct Sample {
    #[prost(double, tag = "1")]
    value: f64,
    #[prost(int64, tag = "2")]
    timestamp: i64,
}

/// The one NaN that tells a receiver that a series has ended.
const STALE: u64 = 0x7ff0_0000_0000_0002;

/// The protocol wants labels sorted by name, and none that is empty.
fn encode(all: &[Series], before: &[Series], at: Millis) -> Vec<u8> {
    let timestamp = i64::try_from(at.0).unwrap_or(i64::MAX);
    let one = |series: &Series, value: f64| {
        let named = series.labels.iter().cloned().chain([("__name__".to_owned(), series.name.clone())]);
        let mut labels: Vec<Label> =
            named.filter(|(_, value)| !value.is_empty()).map(|(name, value)| Label { name, value }).collect();
        labels.sort_by(|a, b| a.name.cmp(&b.name));
        TimeSeries { labels, samples: vec![Sample { value, timestamp }] }
    };
    let present: std::collections::BTreeSet<_> =
        all.iter().map(|series| (&series.name, &series.labels)).collect();
    let ended = before.iter().filter(|series| !present.contains(&(&series.name, &series.labels)));
    let timeseries = all
        .iter()
        .map(|series| one(series, series.value))
        .chain(ended.map(|series| one(series, f64::from_bits(STALE))));
    WriteRequest { timeseries: timeseries.collect() }.encode_to_vec()
}

/// A receiver of figures.
pub struct RemoteWrite {
    post: Post,
    /// What it accepted last.
    sent: Vec<Series>,
}

impl RemoteWrite {
    /// Checks the address and the token; nothing is connected to yet. `trust` is the server's own authority as PEM.
    ///
    /// # Errors
    /// What is wrong with them.
    pub fn open(url: &str, secret: &str, trust: &str) -> io::Result<Self> {
        Ok(Self { post: Post::new(public_url(url)?, secret, trust)?, sent: Vec::new() })
    }

    /// Sends the values of one moment, and marks the series as ended that are no longer among them.
    ///
    /// # Errors
    /// The server refuses, or does not answer in time.
    pub async fn send(&mut self, all: Vec<Series>, at: Millis) -> io::Result<()> {
        let body = snap::raw::Encoder::new().compress_vec(&encode(&all, &self.sent, at))?;
        let headers = [
            ("content-encoding", "snappy"),
            ("content-type", "application/x-protobuf"),
            ("user-agent", concat!("qb/", env!("CARGO_PKG_VERSION"))),
            ("x-prometheus-remote-write-version", "0.1.0"),
        ];
        self.post.send(&headers, body).await?;
        self.sent = all;
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn labels_are_sorted_and_a_series_that_ends_is_marked() {
        let series = |name: &str| {
            let labels =
                [("site", "lyon"), ("cluster", ""), ("node", "a")].map(|(k, v)| (k.to_owned(), v.to_owned()));
            Series { name: name.to_owned(), labels: labels.to_vec(), value: 2.0 }
        };
        let bytes = encode(&[series("stays")], &[series("stays"), series("ends")], Millis(7));
        let [stays, ends] = &WriteRequest::decode(bytes.as_slice()).unwrap().timeseries[..] else {
            panic!("two series")
        };
        assert_eq!(
            Vec::from_iter(stays.labels.iter().map(|label| label.name.as_str())),
            ["__name__", "node", "site"]
        );
        assert_eq!(
            (ends.labels[0].value.as_str(), ends.samples[0].value.to_bits(), ends.samples[0].timestamp),
            ("ends", STALE, 7)
        );
    }
}
