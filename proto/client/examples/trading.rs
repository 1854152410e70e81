//! The programs of a small trading pipeline. `ops/manual/trading.md` shows how they work together.
//!
//! Its arguments are `feed`, `sequencer`, `takeover`, `prices` or `strategy`, and the address of a
//! broker.

use std::error::Error;
use std::time::Duration;

use streambus_client::app::{
    ClaimError, Cluster, ConsumedRecord, ConsumerOptions, OutgoingRecord, SoleWriter,
    StreamConsumer,
};
use streambus_client::consumer::Start;
use streambus_client::driver::LatestQuery;
use streambus_client::partition::TopicPartition;
use streambus_client::producer::ProducerConfig;
use streambus_proto::ids::Offset;
use streambus_proto::records::Header;
use tokio::time::{sleep, timeout};

type TradingResult<T> = Result<T, Box<dyn Error>>;

/// The trades of one run of the feed.
pub(crate) const TRADES: i32 = 2_000;
/// The symbols of the feed.
const SYMBOLS: [&str; 3] = ["ACME", "BOLT", "INIT"];
/// A primary that writes nothing for this long is replaced. A wrong guess loses no record.
const SILENCE: Duration = Duration::from_millis(100);

#[tokio::main(flavor = "current_thread")]
async fn main() -> TradingResult<()> {
    let address = std::env::args().nth(2).unwrap_or("127.0.0.1:9092".into());
    let cluster = Cluster::connect(&address).await?;
    match std::env::args().nth(1).as_deref() {
        Some("feed") => feed(&cluster).await?,
        Some("sequencer") => sequencer(&cluster).await.map_err(|it| it.to_string())?,
        Some("takeover") => takeover(&cluster).await.map_err(|it| it.to_string())?,
        Some("prices") => prices(&cluster, |line| println!("{line}")).await?,
        Some("strategy") => println!("profit: {} cents", strategy(&cluster).await?),
        _ => return Err("name a program: feed, sequencer, takeover, prices or strategy".into()),
    }
    Ok(())
}

/// Writes the trades of two gateways, each to its partition of `feed`.
pub(crate) async fn feed(cluster: &Cluster) -> TradingResult<()> {
    let producer = cluster.producer(ProducerConfig::default());
    for (number, symbol) in (0..TRADES).zip(SYMBOLS.into_iter().cycle()) {
        let cents = 10_000 + (number % 200 - 100).abs();
        let size = 1 + number % 7;
        let trade = format!(r#"{{"cents":{cents},"size":{size}}}"#);
        let record = OutgoingRecord::to("feed").partition(number % 2);
        producer.send(record.key(symbol).value(&trade)).await?;
        sleep(Duration::from_millis(1)).await;
    }
    Ok(producer.close().await?)
}

/// All that a sequencer knows comes from the log.
struct Ledger {
    log: StreamConsumer,
    end: Offset,
    /// Where each gateway's trades go on.
    positions: [Offset; 2],
}

impl Ledger {
    fn new(cluster: &Cluster) -> TradingResult<Ledger> {
        Ok(Ledger {
            log: cluster.consumer(ConsumerOptions::of_topics(&["trades"]))?,
            end: Offset(0),
            positions: [Offset(0); 2],
        })
    }

    fn apply(&mut self, record: &ConsumedRecord) -> TradingResult<()> {
        self.end = record.offset().next();
        if is_takeover(record) {
            return Ok(());
        }
        let source = record.headers().find(|it| it.key == b"source");
        let source = str::from_utf8(source.and_then(|it| it.value).unwrap_or_default())?;
        let (gateway, offset) = source.split_once(':').ok_or("a trade has no source")?;
        self.positions[gateway.parse::<usize>()?] = Offset(offset.parse()?).next();
        Ok(())
    }

    /// Reads until the log is silent. Returns whether it had anything new.
    async fn follow(&mut self) -> TradingResult<bool> {
        let before = self.end;
        while let Ok(record) = timeout(SILENCE, self.log.recv()).await {
            self.apply(&record?)?;
        }
        // After a failover or a restore, a marker follows the last record, and takes an offset.
        let has_records = self.end > before;
        for position in self.log.bookmarks().values() {
            self.end = self.end.max(position.offset());
        }
        Ok(has_records)
    }

    /// Reads the trades of the feed that the log lacks.
    fn missing_trades(&self, cluster: &Cluster) -> TradingResult<StreamConsumer> {
        let start = |(index, at)| (TopicPartition::new("feed", index), Start::Offset(at));
        let starts = (0..).zip(self.positions).map(start);
        Ok(cluster.consumer(ConsumerOptions::of_partitions(starts))?)
    }
}

/// A takeover has an offset, but it is no trade.
fn is_takeover(record: &ConsumedRecord) -> bool {
    record.value().is_none()
}

async fn sole_writer(cluster: &Cluster) -> Result<SoleWriter, ClaimError> {
    let partition = TopicPartition::new("trades", 0);
    let config = ProducerConfig::default();
    cluster.sole_writer(partition, config).await
}

/// Copies each trade of `feed` to `trades` once, where its offset is its sequence number. Start as
/// many as you like: one writes, and the others stand by.
pub(crate) async fn sequencer(cluster: &Cluster) -> TradingResult<()> {
    let writer = sole_writer(cluster).await?;
    stand_by(cluster, writer, Ledger::new(cluster)?).await
}

/// A sequencer that first fences the primary, even a busy one.
pub(crate) async fn takeover(cluster: &Cluster) -> TradingResult<()> {
    let mut writer = sole_writer(cluster).await?;
    let mut ledger = Ledger::new(cluster)?;
    let offset = writer.take_over(OutgoingRecord::default()).await?;
    println!("took over at offset {offset}");
    while ledger.end <= offset {
        let record = ledger.log.recv().await?;
        ledger.apply(&record)?;
    }
    let mut feed = ledger.missing_trades(cluster)?;
    let first = feed.recv().await?;
    let Err(why) = lead(&mut writer, &mut feed, None, first).await;
    println!("standing by: {why}");
    stand_by(cluster, writer, ledger).await
}

/// Follows the log, and leads whenever the primary leaves a trade waiting.
async fn stand_by(
    cluster: &Cluster,
    mut writer: SoleWriter,
    mut ledger: Ledger,
) -> TradingResult<()> {
    loop {
        ledger.follow().await?;
        let mut feed = ledger.missing_trades(cluster)?;
        let first = feed.recv().await?;
        // A primary that is alive writes that trade now.
        if !ledger.follow().await? {
            match lead(&mut writer, &mut feed, Some(ledger.end), first).await {
                Err(error @ ClaimError::Unchecked(_)) => return Err(error.into()),
                Err(why) => println!("standing by: {why}"),
            }
        }
    }
}

/// Writes `trade` and the further ones of the feed, until that fails. Unless the writer has taken
/// over, the first trade claims the log at `end_to_claim`.
async fn lead(
    writer: &mut SoleWriter,
    feed: &mut StreamConsumer,
    mut end_to_claim: Option<Offset>,
    mut trade: ConsumedRecord,
) -> Result<std::convert::Infallible, ClaimError> {
    loop {
        let source = format!("{}:{}", trade.partition().index, trade.offset());
        let headers = [Header {
            key: b"source",
            value: Some(source.as_bytes()),
        }];
        let record = OutgoingRecord::default()
            .key(trade.key().unwrap_or_default())
            .value(trade.value().unwrap_or_default())
            .headers(&headers);
        if let Some(end) = end_to_claim.take() {
            writer.claim(end, record).await?;
            println!("leading from offset {end}");
        } else {
            writer.send(record).await?;
        }
        trade = loop {
            match timeout(SILENCE, feed.recv()).await {
                Ok(next) => break next?,
                // Only a send or a flush learns of a failure.
                Err(_) => writer.flush().await?,
            }
        };
    }
}

/// Shows the latest trade of each symbol in the view `my-trades`, and then each later one.
pub(crate) async fn prices(cluster: &Cluster, mut show: impl FnMut(String)) -> TradingResult<()> {
    let line = |symbol: &[u8], offset: Offset, trade: Option<&[u8]>| {
        let trade = String::from_utf8_lossy(trade.unwrap_or_default());
        format!("{offset} {} {trade}", String::from_utf8_lossy(symbol))
    };
    let query = LatestQuery::of_all_keys("my-trades");
    let latest = cluster.client().latest(&query).await?;
    for (symbol, trade) in &latest.records {
        show(line(symbol, trade.offset, trade.value.as_deref()));
    }
    let mut consumer = cluster.consumer(ConsumerOptions::after(&latest))?;
    loop {
        let trade = consumer.recv().await?;
        let symbol = trade.key().unwrap_or_default();
        show(line(symbol, trade.offset(), trade.value()));
    }
}

/// Reads the first [`TRADES`] records of `test-trades`, and holds one share of ACME while its price
/// rises. Returns its profit in cents.
pub(crate) async fn strategy(cluster: &Cluster) -> TradingResult<i64> {
    let mut trades = cluster.consumer(ConsumerOptions::of_topics(&["test-trades"]))?;
    let mut last = None;
    let mut holds = false;
    let mut profit = 0;
    for _ in 0..TRADES {
        let mut trade = trades.recv().await?;
        while is_takeover(&trade) {
            trade = trades.recv().await?;
        }
        if trade.key() != Some(b"ACME") {
            continue;
        }
        let text = str::from_utf8(trade.value().unwrap_or_default())?;
        let cents: i64 = text.split([':', ',']).nth(1).unwrap_or_default().parse()?;
        let rise = cents - last.replace(cents).unwrap_or(cents);
        profit += if holds { rise } else { 0 };
        holds = rise > 0;
    }
    Ok(profit)
}
