//! The producers that write to the copies. In a cluster with several hosts, only the one that leads a partition accepts writes.

use std::time::Duration;

use tokio::task::JoinSet;
use verbatim_client::exact_producer::{Config, ExactError, ExactPartition, ExactProducer, Retry, Target};

/// The attempts at one of several hosts, after which all are asked again.
const RETRY: Retry =
    Retry { attempts_max: 5, pause_min: Duration::from_millis(200), pause_max: Duration::from_secs(2) };

/// A producer for each address of the target.
#[derive(Clone, Debug, Default)]
pub(in crate::mirror) struct Writers(Vec<ExactProducer>);

impl Writers {
    pub(in crate::mirror) fn start(mut config: Config) -> Self {
        if config.bootstrap.len() > 1 {
            config.retry = RETRY;
        }
        let start = |address: &String| {
            ExactProducer::start(Config { bootstrap: vec![address.clone()], ..config.clone() })
        };
        Self(config.bootstrap.iter().map(start).collect())
    }

    /// Opens a partition at the host that leads it.
    ///
    /// # Errors
    /// No host accepts it. The error is temporary if that of any host is.
    pub(in crate::mirror) async fn open(&self, target: Target) -> Result<ExactPartition, ExactError> {
        let mut asked = JoinSet::new();
        for producer in &self.0 {
            let producer = producer.clone();
            let target = target.clone();
            asked.spawn(async move { producer.open(target).await });
        }
        let mut errors = Vec::new();
        while let Some(opened) = asked.join_next().await {
            match opened {
                Ok(Ok(partition)) => {
                    // The next attempt must not find the partition open at another host.
                    asked.shutdown().await;
                    return Ok(partition);
                }
                Ok(Err(error)) => errors.push(error),
                Err(_) => {}
            }
        }
        let error = errors.into_iter().max_by_key(|error| matches!(error, ExactError::Unavailable { .. }));
        Err(error.unwrap_or_else(|| ExactError::NotExact { message: "the target has no address".to_owned() }))
    }
}
