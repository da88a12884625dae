//! The options of `verbatim verify`, and their conversion into the library's options.

use std::path::PathBuf;
use std::time::{SystemTime, UNIX_EPOCH};

use clap::Args;
use regex::Regex;
use serde::Deserialize;
use verbatim_admin::connect::{Bootstrap, CONNECT_MAX, Side};
use verbatim_client::cluster::ClusterConfig;
use verbatim_mirror::verify::{Options, Sample, whole_name};

use super::super::Usage;
use super::super::client::{Client, ClientProperties, GlobalOptions};
use super::super::values::{Fraction, Rate, Size, joined, missing, path, patterns, renames, texts, wrong};

/// The client id, which the quotas and logs of both clusters refer to.
const CLIENT_ID: &str = "verbatim-verify";
/// The place that errors refer to.
const PLACE: &str = "verify";

/// The options of `verbatim verify`, which are also the fields of the table `[verify]`.
#[derive(Args, Clone, Debug, Default, Deserialize)]
#[serde(default, deny_unknown_fields, rename_all = "kebab-case")]
pub(crate) struct VerifyOptions {
    /// Bootstrap servers of the source cluster, separated by commas [default: bootstrap.servers in its client properties]
    #[arg(long, env = "VERBATIM_VERIFY_SOURCE", value_name = "HOST:PORT,..")]
    #[serde(deserialize_with = "joined")]
    source: Option<String>,
    /// File with Kafka client properties for the source [default: none]
    #[arg(long, env = "VERBATIM_VERIFY_SOURCE_COMMAND_CONFIG", value_name = "FILE")]
    source_command_config: Option<ClientProperties>,
    /// Bootstrap servers of the cluster with the copies, separated by commas [default: --bootstrap-server if it is given, or
    /// bootstrap.servers in --command-config]
    #[arg(long, env = "VERBATIM_VERIFY_TARGET", value_name = "HOST:PORT,..")]
    #[serde(deserialize_with = "joined")]
    target: Option<String>,
    /// Topics to compare, as regular expressions that match the whole name, separated by commas; can be repeated
    /// [required]
    #[arg(long, alias = "topic", env = "VERBATIM_VERIFY_TOPICS", value_name = "PATTERN,..")]
    #[serde(deserialize_with = "texts")]
    topics: Vec<String>,
    /// Topics to exclude from --topics, in the same format [default: none]
    #[arg(long, env = "VERBATIM_VERIFY_EXCLUDE", value_name = "PATTERN,..")]
    #[serde(deserialize_with = "texts")]
    exclude: Vec<String>,
    /// Rule by which copies were renamed, as in `mirror --rename` [default: none]
    ///
    /// Can be repeated. In the environment variable, each rule is on a separate line.
    #[arg(long, env = "VERBATIM_VERIFY_RENAME", value_delimiter = '\n', value_name = "REGEX=REPLACEMENT")]
    #[serde(deserialize_with = "texts")]
    rename: Vec<String>,
    /// Consumer groups whose committed offsets are compared, in the same format as --topics [default: none]
    #[arg(long, alias = "group", env = "VERBATIM_VERIFY_GROUPS", value_name = "PATTERN,..")]
    #[serde(deserialize_with = "texts")]
    groups: Vec<String>,
    /// Start at this offset in partitions that begin before it
    #[arg(long, env = "VERBATIM_VERIFY_FROM_OFFSET", value_name = "N")]
    from_offset: Option<i64>,
    /// Stop before this offset in partitions that end after it
    #[arg(long, env = "VERBATIM_VERIFY_TO_OFFSET", value_name = "N")]
    to_offset: Option<i64>,
    /// Accept records that a module redacted if the target's topic allows it; everything else must be equal
    #[arg(long, env = "VERBATIM_VERIFY_ALLOW_REDACTED")]
    allow_redacted: bool,
    /// Works like --allow-redacted, and fails unless each copy has masks, and all its records are masked
    #[arg(long, env = "VERBATIM_VERIFY_REQUIRE_MASKED")]
    pub(super) require_masked: bool,
    /// File with the login at the schema registry that --require-masked asks, in the properties of Confluent's clients
    #[arg(long, env = "VERBATIM_VERIFY_REGISTRY_CONFIG", value_name = "FILE")]
    #[serde(deserialize_with = "path::one")]
    pub(super) registry_config: Option<PathBuf>,
    /// Compare only the records that consumers read, as for direct copies; batches, leader epochs and producer ids may differ
    #[arg(long, visible_alias = "by-records", env = "VERBATIM_VERIFY_RECORDS")]
    pub(super) records: bool,
    /// Compare only this fraction of the offsets, such as 0.01 or 1%, in randomly selected windows
    #[arg(long, env = "VERBATIM_VERIFY_SAMPLE", value_name = "FRACTION")]
    sample: Option<Fraction>,
    /// Seed for selecting the windows of --sample [default: random; shown in the report]
    #[arg(long, env = "VERBATIM_VERIFY_SEED", value_name = "N")]
    seed: Option<u64>,
    /// Only compute the digests of the one given cluster, to compare them with digests computed elsewhere
    #[arg(long, env = "VERBATIM_VERIFY_DIGEST_ONLY")]
    digest_only: bool,
    /// Store the progress in this file, and resume from it after an interruption
    #[arg(long, env = "VERBATIM_VERIFY_STATE", value_name = "FILE")]
    #[serde(deserialize_with = "path::one")]
    state: Option<PathBuf>,
    /// Number of partitions to read in parallel; up to 16 small ones count as one [default: 4]
    #[arg(long, env = "VERBATIM_VERIFY_CONCURRENCY", value_name = "N")]
    concurrency: Option<usize>,
    /// Maximum number of bytes to read from both clusters per second, such as 50MB [default: no limit]
    #[arg(long, env = "VERBATIM_VERIFY_BYTES_PER_SECOND", value_name = "BYTES")]
    bytes_per_second: Option<Rate>,
    /// Maximum size of a fetch response; a larger batch is returned as a whole [default: 1048576]
    #[arg(long, env = "VERBATIM_VERIFY_FETCH_BYTES_MAX", value_name = "BYTES")]
    fetch_bytes_max: Option<Size>,
    /// Maximum uncompressed size of a batch whose records are compared [default: 67108864]
    #[arg(long, env = "VERBATIM_VERIFY_INFLATE_BYTES_MAX", value_name = "BYTES")]
    inflate_bytes_max: Option<Size>,
    /// Maximum number of keys of a compacted partition whose last record is being searched for [default: 4000000]
    #[arg(long, env = "VERBATIM_VERIFY_KEYS_MAX", value_name = "N")]
    keys_max: Option<usize>,
}

impl VerifyOptions {
    /// Combines flags with the table of the configuration file. Flags take precedence.
    pub(super) fn or(self, file: Self) -> Self {
        let several = |flags: Vec<String>, file| if flags.is_empty() { file } else { flags };
        Self {
            source: self.source.or(file.source),
            source_command_config: self.source_command_config.or(file.source_command_config),
            target: self.target.or(file.target),
            topics: several(self.topics, file.topics),
            exclude: several(self.exclude, file.exclude),
            rename: several(self.rename, file.rename),
            groups: several(self.groups, file.groups),
            from_offset: self.from_offset.or(file.from_offset),
            to_offset: self.to_offset.or(file.to_offset),
            allow_redacted: self.allow_redacted || file.allow_redacted,
            require_masked: self.require_masked || file.require_masked,
            registry_config: self.registry_config.or(file.registry_config),
            records: self.records || file.records,
            sample: self.sample.or(file.sample),
            seed: self.seed.or(file.seed),
            digest_only: self.digest_only || file.digest_only,
            state: self.state.or(file.state),
            concurrency: self.concurrency.or(file.concurrency),
            bytes_per_second: self.bytes_per_second.or(file.bytes_per_second),
            fetch_bytes_max: self.fetch_bytes_max.or(file.fetch_bytes_max),
            inflate_bytes_max: self.inflate_bytes_max.or(file.inflate_bytes_max),
            keys_max: self.keys_max.or(file.keys_max),
        }
    }

    pub(super) fn exclude(&self) -> Result<Vec<Regex>, Usage> {
        patterns(PLACE, "exclude", &self.exclude)
    }

    /// Returns the library's options, which check the ranges of numbers themselves, and the side that they call the source.
    /// `of_target` contains the general client properties and the general bootstrap server.
    pub(super) fn options(self, of_target: GlobalOptions<'_>) -> Result<(Options, Side), Usage> {
        let (first, target) = self.clusters(of_target)?;
        let source = cluster(&first);
        let target = target.as_ref().map(cluster);
        let topics = whole_names("topics", &self.topics)?;
        if topics.is_empty() {
            let what = "patterns of the topics to compare, such as `orders,invoices-.*`";
            return Err(missing(PLACE, "topics", what));
        }
        if let (Some(seed), None) = (self.seed, self.sample) {
            return Err(wrong(PLACE, "seed", &seed.to_string(), "omitted unless sample is given"));
        }
        if self.records && self.digest_only {
            return Err(wrong(
                PLACE,
                "records",
                "true",
                "omitted with digest-only, whose digests depend on batches",
            ));
        }
        if self.require_masked && self.digest_only {
            return Err(wrong(
                PLACE,
                "require-masked",
                "true",
                "omitted with digest-only, which reads a single cluster",
            ));
        }
        let sample = |Fraction(fraction)| Sample { fraction, seed: self.seed.unwrap_or_else(new_seed) };
        let mut options = Options::new(source.clone(), source, topics);
        options.target = target;
        options.rename = renames(PLACE, &self.rename)?;
        options.groups = whole_names("groups", &self.groups)?;
        options.from_offset = self.from_offset;
        options.to_offset = self.to_offset;
        options.allow_redacted = self.allow_redacted || self.require_masked;
        options.sample = self.sample.map(sample);
        options.concurrency = self.concurrency.unwrap_or(options.concurrency);
        options.fetch_bytes_max = self.fetch_bytes_max.map_or(options.fetch_bytes_max, Size::get);
        options.inflate_bytes_max = self.inflate_bytes_max.map_or(options.inflate_bytes_max, Size::get);
        options.keys_max = self.keys_max.unwrap_or(options.keys_max);
        options.bytes_per_second = self.bytes_per_second.map(|bytes| bytes.0);
        options.state = self.state;
        Ok((options, first.side))
    }

    /// Returns the source and the target. With `digest_only`, returns only the given cluster.
    fn clusters(
        &self,
        GlobalOptions { client: of_target, address: bootstrap }: GlobalOptions<'_>,
    ) -> Result<(Bootstrap, Option<Bootstrap>), Usage> {
        let of_source =
            Client::read(self.source_command_config.as_ref(), &format!("{PLACE}: source-command-config"))?;
        // With `digest_only`, defaults must not add a second cluster.
        let source = match self.digest_only && self.source.is_none() && self.target.is_some() {
            true => None,
            false => of_source.bootstrap(PLACE, Side::SOURCE, self.source.as_deref())?,
        };
        let target = match self.digest_only && self.target.is_none() && source.is_some() {
            true => None,
            false => of_target.bootstrap(PLACE, Side::TARGET, self.target.as_deref().or(bootstrap))?,
        };
        match (self.digest_only, source, target) {
            (false, Some(source), Some(target)) => Ok((source, Some(target))),
            (false, None, _) => Err(missing(PLACE, "source", "HOST:PORT of the source cluster")),
            (false, _, None) => Err(missing(
                PLACE,
                "target",
                "HOST:PORT of the cluster with the copies (or use --digest-only)",
            )),
            (true, Some(one), None) | (true, None, Some(one)) => Ok((one, None)),
            (true, _, _) => {
                Err(wrong(PLACE, "digest-only", "true", "used with either source or target, not both"))
            }
        }
    }
}

fn cluster(bootstrap: &Bootstrap) -> ClusterConfig {
    let mut cluster = ClusterConfig::new(bootstrap.addresses());
    CLIENT_ID.clone_into(&mut cluster.client.client_id);
    cluster.client.connect_max = CONNECT_MAX;
    cluster.client.security = bootstrap.security.clone();
    cluster
}

fn whole_names(field: &str, texts: &[String]) -> Result<Vec<Regex>, Usage> {
    let whole = |pattern: Regex| {
        let whole = whole_name(pattern.as_str());
        whole.map_err(|error| {
            wrong(PLACE, field, pattern.as_str(), &format!("a regular expression ({error})"))
        })
    };
    patterns(PLACE, field, texts)?.into_iter().map(whole).collect()
}

/// Derives a seed from the current time.
fn new_seed() -> u64 {
    SystemTime::now().duration_since(UNIX_EPOCH).map_or(0, |now| u64::from(now.subsec_nanos()))
}

#[cfg(test)]
#[expect(clippy::unwrap_used, reason = "tests")]
mod tests {
    use std::num::NonZeroU64;

    use super::super::super::values::tests::{assert_refused, parsed};
    use super::*;

    #[test]
    fn missing_options_have_their_defaults() {
        let text = "source = 's:1, t:2'\ntarget = 'u:3'\ntopics = ['a{1,2},b.*']\n";
        let options = parsed::<VerifyOptions>(text)
            .options(GlobalOptions { client: &Client::default(), address: None })
            .unwrap()
            .0;
        assert_eq!(options.source.bootstrap, ["s:1", "t:2"]);
        assert_eq!(options.target.unwrap().bootstrap, ["u:3"]);
        let topics: Vec<&str> = options.topics.iter().map(Regex::as_str).collect();
        assert_eq!(topics, ["^(?:a{1,2})$", "^(?:b.*)$"]);
        // These values are documented in the help.
        let sizes = (options.fetch_bytes_max, options.inflate_bytes_max, options.keys_max);
        assert_eq!((options.concurrency, sizes), (4, (1_048_576, 67_108_864, 4_000_000)));
        assert!(options.groups.is_empty() && options.sample.is_none() && options.state.is_none());
        assert!(!options.allow_redacted);
    }

    #[test]
    fn a_flag_takes_precedence_over_the_file() {
        let flags: VerifyOptions = parsed("source = 'flag:1'\ntopics = ['flag']\nsample = 0.5\nkeys-max = 1");
        let file = parsed(
            "source = 'file:1'\ntarget = 'file:2'\ntopics = ['file']\ngroups = ['x,y']\nseed = 7\n\
             keys-max = 2\nallow-redacted = true\nconcurrency = 3\nfetch-bytes-max = 4\nbytes-per-second = 5\nfrom-offset = 6",
        );
        let options =
            flags.or(file).options(GlobalOptions { client: &Client::default(), address: None }).unwrap().0;
        assert_eq!(options.source.bootstrap, ["flag:1"]);
        assert!(options.topics.iter().all(|topic| topic.is_match("flag")));
        assert_eq!(options.sample, Some(Sample { fraction: 0.5, seed: 7 }));
        assert_eq!((options.groups.len(), options.keys_max, options.concurrency), (2, 1, 3));
        assert_eq!((options.fetch_bytes_max, options.from_offset), (4, Some(6)));
        assert!(options.allow_redacted);
        assert_eq!(options.bytes_per_second, NonZeroU64::new(5));
    }

    #[test]
    fn digests_can_be_computed_for_one_cluster() {
        for side in ["source", "target"] {
            let options: VerifyOptions =
                parsed(&format!("{side} = 's:1'\ntopics = ['a']\ndigest-only = true"));
            let options =
                options.options(GlobalOptions { client: &Client::default(), address: None }).unwrap().0;
            assert!(options.source.bootstrap == ["s:1"] && options.target.is_none(), "{side}");
        }
    }

    #[test]
    fn errors_contain_the_value_and_the_expectation() {
        let good = "source = 's:1'\ntarget = 't:1'\ntopics = ['a']\n";
        assert_refused(
            "verify: ",
            &[
                ("target = 't:1'\ntopics = ['a']", "source is required"),
                ("source = 's:1'\ntopics = ['a']", "target is required"),
                ("source = 's:1'\ntarget = 't:1'", "topics is required"),
                ("source = 's'\ntarget = 't:1'\ntopics = ['a']", "source must be HOST:PORT"),
                (
                    &format!("{good}groups = ['a)(b']"),
                    "groups must be a regular expression such as `orders.*` (unopened group)",
                ),
                (&format!("{good}seed = 1"), "seed must be omitted unless sample is given, seed=`1`"),
                (
                    &format!("{good}digest-only = true"),
                    "digest-only must be used with either source or target",
                ),
            ],
            |options: VerifyOptions| {
                options.options(GlobalOptions { client: &Client::default(), address: None })
            },
        );
    }
}
