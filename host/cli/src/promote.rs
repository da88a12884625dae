//! `verbatim promote`: converts copies into normal topics.

mod report;

use clap::{ArgGroup, Args, ValueEnum};
use verbatim_admin::connect::{Bootstrap, Side};
use verbatim_admin::promotion::{PromoteOptions, promote};
use verbatim_mirror::mirror::MirrorConfig;
use verbatim_mirror::selection::Selection;

use super::Usage;
use super::client::{Client, ClientProperties};
use super::output::Output;
use super::suspension::{self, Then};
use super::terminal::print_message;
use super::values::{Millis, missing, patterns, renames};

const PLACE: &str = "promote";

/// The treatment of transactions that are open in a copy.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, ValueEnum)]
enum OpenTransactions {
    /// Do not promote the topic
    #[default]
    Refuse,
    /// Wait until the mirror has copied the end of all transactions, and all missing records, and until the source is quiet
    Wait,
    /// Abort the transactions, so that their records are never returned to read_committed consumers
    Abort,
}

#[derive(Debug, Args)]
pub(super) struct Promote {
    /// Topics to promote, as regular expressions that match the whole name, separated by commas
    #[arg(required_unless_present = "topics", value_name = "PATTERN,..")]
    patterns: Vec<String>,
    /// The same, as in `mirror --topics`
    #[arg(long, alias = "topic", value_name = "PATTERN,..")]
    topics: Vec<String>,
    /// Topics to exclude, in the same format [default: none]
    #[arg(long, value_name = "PATTERN,..")]
    exclude: Vec<String>,
    /// Only show what would be promoted
    #[arg(long)]
    dry_run: bool,
    /// How to treat copies with open transactions
    #[arg(long, value_enum, default_value_t)]
    open_transactions: OpenTransactions,
    /// Time for which the source must not have grown
    #[arg(long, value_name = "MS", default_value = "5000")]
    quiet_ms: Millis,
    /// Also promote copies that may lack something, or whose source still grows; missing records are then lost
    #[arg(long)]
    allow_missing_records: bool,
    /// Also promote direct copies with fillers, with records of other clients, or with records at wrong offsets
    #[arg(long)]
    allow_wrong_records: bool,
    /// In a cluster, skip the check that no unresponsive broker can assign copied producer ids
    #[arg(long)]
    allow_unresponsive_brokers: bool,
    /// The same as --allow-missing-records --allow-wrong-records --allow-unresponsive-brokers; also promote direct copies whose configs the target does not store
    #[arg(long)]
    force: bool,
    #[command(flatten)]
    source: SourceOptions,
}

impl Promote {
    /// Promotes all matching topics. Returns an error if a pattern matches no topic or a copy is not promoted.
    pub(super) async fn run(self, bootstrap: &Bootstrap, output: Output) -> anyhow::Result<()> {
        let given = patterns("promote", "topics", &[self.patterns.as_slice(), &self.topics].concat())?;
        anyhow::ensure!(
            !given.is_empty(),
            missing("promote", "topics", "patterns of the topics to promote, such as `orders`")
        );
        let _watch = suspension::watch(Then::End, self.dry_run)?;
        let mut options =
            PromoteOptions::new(Selection::new(&given, &patterns(PLACE, "exclude", &self.exclude)?));
        options.source = self.source.config(bootstrap)?;
        options.dry_run = self.dry_run;
        options.quiet = self.quiet_ms.duration();
        options.waits = self.open_transactions == OpenTransactions::Wait;
        options.accepted.aborts = self.open_transactions == OpenTransactions::Abort;
        options.accepted.missing_records = self.force || self.allow_missing_records;
        options.accepted.wrong_records = self.force || self.allow_wrong_records;
        options.accepted.other_configs = self.force;
        options.accepted.unresponsive_brokers = self.force || self.allow_unresponsive_brokers;
        let promotions = promote(bootstrap, &options, &print_message).await?;
        // Report the completed promotions even if the connection was lost.
        let reported = report::report(&promotions.partitions, output);
        promotions.into_result().and(reported)
    }
}

#[derive(Debug, Args)]
#[command(group = ArgGroup::new("any_source").args(["source", "source_command_config"]).multiple(true))]
struct SourceOptions {
    /// Bootstrap servers of the source, to check that the copies lack nothing now [default: rely on the mirror's reports]
    #[arg(long, value_name = "HOST:PORT,..")]
    source: Option<String>,
    /// File with Kafka client properties for the source [default: none]
    #[arg(long, value_name = "FILE")]
    source_command_config: Option<ClientProperties>,
    /// Consumer groups whose committed offsets must be copied, as in `mirror --groups` [default: none]
    #[arg(long, alias = "group", value_name = "PATTERN,..", requires = "any_source")]
    groups: Vec<String>,
    /// Rule by which copies were renamed, as in `mirror --rename`; can be repeated [default: none]
    #[arg(long, value_name = "REGEX=REPLACEMENT", requires = "any_source")]
    rename: Vec<String>,
}

impl SourceOptions {
    /// Returns the configuration of a mirror without topics, if a source is given.
    fn config(&self, bootstrap: &Bootstrap) -> Result<Option<MirrorConfig>, Usage> {
        let client = Client::read(self.source_command_config.as_ref(), "promote: source-command-config")?;
        let source = match client.bootstrap(PLACE, Side::SOURCE, self.source.as_deref())? {
            Some(source) => source,
            None if self.source_command_config.is_none() => return Ok(None),
            None => {
                return Err(missing(
                    PLACE,
                    "source",
                    "HOST:PORT of the cluster that source-command-config applies to",
                ));
            }
        };
        let mut config = MirrorConfig::new(source.cluster(), bootstrap.cluster());
        config.groups = patterns(PLACE, "groups", &self.groups)?;
        config.rename = renames(PLACE, &self.rename)?;
        Ok(Some(config))
    }
}
