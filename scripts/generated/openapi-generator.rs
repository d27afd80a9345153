//! What a Rust client of openapi-generator does first: produce, read, be a member of a group, and be refused.

use naru::apis::{configuration::Configuration, groups_api, records_api, topics_api, Error};
use naru::models::{problem::Code, GroupJoin, ProduceBody, RecordIn};
use serde_json::json;

const NAME: &str = "generator-rust";

fn main() {
    let client = Configuration { base_path: std::env::args().nth(1).unwrap(), ..Configuration::new() };

    let record = |i| RecordIn { key: Some(format!("k{i}")), value: Some(Some(json!({ "n": i }))), ..RecordIn::new() };
    let body = ProduceBody::new((0..3).map(record).collect());
    let produced = records_api::produce(
        &client, NAME, body, None, None, None, None, None, None, None, None, None, None, None, None, None, None, None, None, None,
    );
    assert_eq!(produced.unwrap().count, 3);

    let fetched = records_api::fetch(
        &client, NAME, None, None, None, None, None, None, None, None, None, None, None, None, None, None, None,
    );
    let last = &fetched.unwrap().records[2];
    assert_eq!(last.value, Some(Some(json!({ "n": 2 }))));
    assert!(i64::from(last.appended_at) > 1 << 32);

    groups_api::join_group(&client, NAME, "m", GroupJoin::new(vec![NAME.into()])).unwrap();
    let poll = |commit, wait| groups_api::poll(&client, NAME, "m", commit, None, None, None, wait, None, None, None).unwrap();
    let polled = poll(None, Some("10s"));
    assert_eq!(polled.records.len(), 3);
    assert!(poll(Some(&polled.cursor), None).records.is_empty());

    assert_eq!(topics_api::get_topic(&client, NAME).unwrap().topic, NAME);
    let Err(Error::ResponseError(refused)) = topics_api::get_topic(&client, "none") else { panic!("not refused") };
    let Some(topics_api::GetTopicError::DefaultResponse(problem)) = refused.entity else { panic!("{}", refused.content) };
    assert_eq!(problem.code, Code::UnknownTopic);
}
