//! The library's producer: its settings and its answers.

use crate::{cluster::Connection, failure, outbound::Outbound};
use krafka::{
    CloseOptions, KrafkaError,
    producer::{Acks, DeliveryHandle, Producer},
};
use raftmq_connector_api::Failure;
use std::{sync::Arc, time::Duration};

/// The longest delay for a quota that the library obeys.
const THROTTLE_MAX: Duration = Duration::from_secs(300);

/// Room for the headers of a request around its largest record, in bytes.
const REQUEST_OVERHEAD_BYTES: usize = 1 << 10;

/// A producer that stops sending when it is dropped. The library's own would go on beside its successor.
pub(crate) struct ClosingProducer(pub Arc<Producer>);

impl ClosingProducer {
    pub async fn start(connection: &Connection, outbound: &Outbound) -> Result<Self, Failure> {
        let timeout = connection.request_timeout;
        let request_bytes = outbound.record_bytes_max + REQUEST_OVERHEAD_BYTES;
        let builder = connection
            .kafka
            .producer()
            .idempotent(true)
            .acks(Acks::All)
            .compression(outbound.compression)
            // Neither size nor time ends a record batch, only the flush of its wave.
            .batch_size(request_bytes)
            .linger(timeout)
            .max_request_size(request_bytes)
            .buffer_memory(2 * request_bytes + (64 << 20))
            // The library sends a batch that a quota has held back even after its timeout. So the sink keeps the time.
            .delivery_timeout(2 * timeout + THROTTLE_MAX)
            .max_block(timeout)
            .metrics_push(false);
        let producer = Box::pin(builder.build()).await;
        let producer =
            producer.map_err(|error| failure::of("cannot start an idempotent producer", &error))?;
        Ok(Self(Arc::new(producer)))
    }
}

impl Drop for ClosingProducer {
    fn drop(&mut self) {
        if let Ok(runtime) = tokio::runtime::Handle::try_current() {
            let producer = self.0.clone();
            let options = CloseOptions::new().timeout(Duration::ZERO);
            runtime.spawn(async move { producer.close_with(options).await.is_ok() });
        }
    }
}

/// The number of records that Kafka has stored of a record batch, and the error of the next one.
pub(crate) type Answer = (usize, Option<KrafkaError>);

pub(crate) async fn answer_to(deliveries: Vec<DeliveryHandle>) -> Answer {
    let sent = deliveries.len();
    for (stored, delivery) in deliveries.into_iter().enumerate() {
        if let Err(error) = delivery.await {
            return (stored, Some(error));
        }
    }
    (sent, None)
}
