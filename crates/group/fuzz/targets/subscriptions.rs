//! What members send about their topics: regular expressions, and subscriptions and assignments of classic consumers.
#![no_main]

use milena_group::{ClassicSubscription, TopicPattern, read_assignment, subscribed_topics, write_assignment};

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| {
    if let Ok(pattern) = TopicPattern::new(&String::from_utf8_lossy(bytes)) {
        pattern.matches("orders.eu-1");
    }
    if let Some(subscription) = ClassicSubscription::read(bytes) {
        assert_eq!(Some(subscription.topics), subscribed_topics(bytes));
    }
    if let Some(partitions) = read_assignment(bytes) {
        assert_eq!(read_assignment(&write_assignment(0, &partitions)), Some(partitions));
    }
});
