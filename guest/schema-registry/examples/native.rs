//! Measures a rule's function `judge` as native code, for comparison with its module. Prints processor seconds per GB as JSON.
//!
//! Usage: `native json-schema|avro SCHEMA_FILE VALUE_FILE`. The value is as a producer sends it, so one in Avro has its schema id.

use std::hint::black_box;
use std::time::Duration;
use std::{env, fs};

use rustix::time::{ClockId, clock_gettime};
use verbatim_kit::registry::{self, Format, Schema};
use verbatim_kit::rule::{Keys, Record, Verdict};

const MEASURED: Duration = Duration::from_secs(1);

type Outcome<T> = Result<T, Box<dyn std::error::Error>>;

fn main() -> Outcome<()> {
    let arguments: Vec<String> = env::args().skip(1).collect();
    let [rule, schema, value] = arguments.as_slice() else {
        return Err("usage: native json-schema|avro SCHEMA_FILE VALUE_FILE".into());
    };
    let schema = fs::read_to_string(schema)?;
    let value = fs::read(value)?;
    let seconds = match (rule.as_str(), value.as_slice()) {
        ("json-schema", _) => {
            let config = json_schema::configure(Keys::from([("schema".to_owned(), schema)]))?;
            seconds_per_gb(&value, |record| json_schema::judge(&config, record))?
        }
        ("avro", &[0, a, b, c, d, ..]) => {
            let id = u32::from_be_bytes([a, b, c, d]);
            registry::simulate("bench", [(id, "bench-value", Schema::new(Format::Avro, schema))]);
            let config = schema_registry::configure(Keys::new())?;
            seconds_per_gb(&value, |record| schema_registry::judge(&config, record))?
        }
        _ => return Err("expected `json-schema`, or `avro` with a value that begins with a schema id".into()),
    };
    println!(r#"{{"rule": "{rule}", "value_bytes": {}, "seconds_per_gb": {seconds:.3}}}"#, value.len());
    Ok(())
}

/// Judges copies of the value, as a module gets them. The first call compiles the schema, and does not count.
fn seconds_per_gb(value: &[u8], judge: impl Fn(Record) -> Verdict) -> Outcome<f64> {
    let accept = || {
        let mut record = Record::default();
        record.value = Some(black_box(value).to_vec());
        match judge(record) {
            Verdict::Accept => Ok(()),
            other => Err(format!("the value is not accepted: {other:?}")),
        }
    };
    accept()?;
    let start = processor_time()?;
    let mut bytes = 0.0;
    while processor_time()? - start < MEASURED {
        (0..1_000).try_for_each(|_| accept())?;
        bytes += 1_000.0 * value.len() as f64;
    }
    Ok((processor_time()? - start).as_secs_f64() * 1e9 / bytes)
}

fn processor_time() -> Outcome<Duration> {
    Ok(clock_gettime(ClockId::ProcessCPUTime).try_into()?)
}
