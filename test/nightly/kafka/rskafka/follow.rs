//! Prints the values in partition 0 of the topic in the first argument, and exits at the value `end`. After each other
//! value, it prints `idle` if a fetch at the next offset succeeds without a record.

use futures::StreamExt;
use rskafka::client::consumer::{StartOffset, StreamConsumerBuilder};
use rskafka::client::{partition::UnknownTopicHandling, ClientBuilder};
use std::{env, error::Error, sync::Arc};

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Box<dyn Error>> {
    let topic = env::args().nth(1).ok_or("no topic was given")?;
    let client = ClientBuilder::new(vec![env::var("KAFKA_BROKERS")?]).client_id("follow").build().await?;
    let partition = Arc::new(client.partition_client(topic, 0, UnknownTopicHandling::Retry).await?);
    let mut records = StreamConsumerBuilder::new(partition.clone(), StartOffset::Earliest).build();
    while let Some(next) = records.next().await {
        let (found, _) = next?;
        let value = String::from_utf8(found.record.value.unwrap_or_default())?;
        println!("{value}");
        if value == "end" {
            break;
        }
        if partition.fetch_records(found.offset + 1, 1..1_000_000, 100).await?.0.is_empty() {
            println!("idle");
        }
    }
    Ok(())
}
