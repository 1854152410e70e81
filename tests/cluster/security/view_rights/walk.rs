//! Walks the table of APIs, and checks that each does with a view what its row says. The requests
//! are made from the message tables, so a new API is tested as soon as it is served.

use streambus_proto::ids::{Offset, TopicId};
use streambus_proto::in_process::OWN_SOFTWARE;
use streambus_proto::messages::{ApiVersionsRequest, ShareFetchRequest, share_fetch_request};

use super::*;
use crate::entries::requests::api;
use crate::entries::table::{Api, Message, Struct, Versions};
use crate::security::tenants::walk::{FrameMaker, Subject, contains};
use crate::wire::PATIENCE;

const TABLE: &str = include_str!("../../../../src/broker/handlers/table.rs");

/// The APIs that must say that they have refused a view. For the others it does not exist, or their
/// requests fail before the topic matters.
const OUTSPOKEN: &str = "Produce DeleteRecords AddPartitionsToTxn WriteTxnMarkers ElectLeaders \
    CreatePartitions AlterPartitionReassignments DescribeProducers DescribeTiers TakeCut \
    ShareGroupHeartbeat MirrorAppend SettleMirror PrepareRewind";

/// The word in an API's row that says what it does with a view.
fn column(api: &Api) -> &'static str {
    let start = format!("    {} ", api.name);
    let row = TABLE.lines().find(|line| line.starts_with(&start)).unwrap();
    let (_, rest) = row.split_once(']').unwrap();
    rest.split_whitespace().next().unwrap()
}

/// Finds the error codes in any response.
struct CodeReader<'a> {
    message: &'a Message,
    version: i16,
    rest: &'a [u8],
    codes: Vec<i64>,
}

impl CodeReader<'_> {
    fn codes(api: &Api, version: i16, frame: &[u8]) -> Vec<i64> {
        let mut reader = CodeReader {
            message: &api.response,
            version,
            rest: &frame[size_of::<i32>()..],
            codes: Vec::new(),
        };
        reader.skip_tags();
        reader.structure(&api.response.structs[0]);
        assert!(reader.rest.is_empty(), "{} v{version}", api.name);
        reader.codes
    }

    fn has(&self, versions: Versions) -> bool {
        (versions.first..=versions.last).contains(&self.version)
    }

    fn skip(&mut self, bytes: i64) {
        self.rest = &self.rest[usize::try_from(bytes.max(0)).unwrap()..];
    }

    fn signed(&mut self, width: usize) -> i64 {
        let bytes = self.rest.split_off(..width).unwrap();
        let first = i64::from(bytes[0].cast_signed());
        let others = bytes[1..].iter();
        others.fold(first, |number, byte| (number << 8) | i64::from(*byte))
    }

    fn varint(&mut self) -> i64 {
        let byte = self.signed(1);
        if byte < 0 {
            return (byte & 0x7f) | (self.varint() << 7);
        }
        byte
    }

    /// -1 stands for null. `width` is that of the versions with fixed lengths.
    fn length(&mut self, width: usize) -> i64 {
        if self.has(self.message.flexible) {
            return self.varint() - 1;
        }
        self.signed(width)
    }

    fn skip_tags(&mut self) {
        if self.has(self.message.flexible) {
            for _ in 0..self.varint() {
                self.varint();
                let bytes = self.varint();
                self.skip(bytes);
            }
        }
    }

    fn structure(&mut self, item: &Struct) {
        let structs = &self.message.structs;
        for field in &item.fields {
            if !self.has(field.versions) || field.tag.is_some_and(|(_, when)| self.has(when)) {
                continue;
            }
            let inner = structs.iter().find(|it| it.name == field.kind);
            let count = match inner {
                _ if field.is_array => self.length(4),
                Some(_) if self.has(field.null) => self.signed(1),
                _ => 1,
            };
            for _ in 0..count {
                match inner {
                    Some(inner) => self.structure(inner),
                    None if field.name.ends_with("error_code") => {
                        let code = self.signed(2);
                        self.codes.push(code);
                    }
                    None => self.skip_value(&field.kind),
                }
            }
        }
        self.skip_tags();
    }

    fn skip_value(&mut self, kind: &str) {
        let bytes = match kind {
            "string" => self.length(2),
            "bytes" | "records" => self.length(4),
            "bool" | "int8" => 1,
            "int16" | "uint16" => 2,
            "int32" | "uint32" => 4,
            "uuid" => 16,
            _ => 8,
        };
        self.skip(bytes);
    }
}

/// Sends requests about a view, and the same about a topic or about nothing.
struct Walker {
    client: Client,
    wire: Wire,
    base: TopicId,
}

impl Walker {
    /// The error codes of a request about a name. `settings` create it, because an earlier request
    /// may have deleted it. Without them it does not exist.
    fn ask(&mut self, api: &Api, version: i16, name: &str, settings: Option<&str>) -> Vec<i64> {
        let id = settings.map_or(TopicId([7; 16]), |settings| {
            let created = create(&mut self.client, &format!("{name} {settings}"));
            assert!(matches!(
                created,
                Ok(()) | Err(ErrorCode::TopicAlreadyExists)
            ));
            let all = self.client.list_topics().unwrap();
            all.iter().find(|topic| *topic.name == *name).unwrap().id
        });
        let subject = Subject {
            name: Some(name),
            id,
            is_second_kind: false,
        };
        self.wire
            .raw(&FrameMaker::frame(api, version, subject))
            .unwrap();
        let answer = self.wire.receive().unwrap();
        for hidden in [&b"other-B"[..], &self.base.0] {
            let shown = answer.escape_ascii();
            assert!(!contains(&answer, hidden), "{}: {shown}", api.name);
        }
        CodeReader::codes(api, version, &answer)
    }

    /// Says how the API differs from its row, if it does.
    fn check(&mut self, api: &Api, version: i16) -> Option<String> {
        // The name is also that of the group. A share group needs one without committed offsets.
        let is_refused = column(api) == "Refuses";
        let name = if is_refused { "shut" } else { "view" };
        let of_view = self.ask(api, version, name, Some("view.of=ticks view.keys=A"));
        let refusal = i64::from(ErrorCode::InvalidTopicException.code());
        let expected = if !is_refused {
            self.ask(api, version, "twin", Some("retention.ms=-1"))
        } else if of_view.contains(&refusal) {
            return None;
        } else if OUTSPOKEN.split(' ').any(|name| name == api.name) {
            vec![refusal]
        } else {
            self.ask(api, version, "none", None)
        };
        let name = &api.name;
        (of_view != expected).then(|| format!("{name} v{version}: {of_view:?}, not {expected:?}"))
    }
}

/// The generic request has acknowledgements, so it opens no session and reaches no topic.
fn assert_no_share_is_fetched(wire: &mut Wire, view: TopicId) {
    let topic = share_fetch_request::FetchTopic {
        topic_id: view,
        partitions: vec![share_fetch_request::FetchPartition::default()].into(),
    };
    let request = ShareFetchRequest {
        group_id: Some("shut".into()),
        member_id: Some("m".into()),
        topics: vec![topic].into(),
        ..Default::default()
    };
    let code = wire.ask(&request, 2, |answer| {
        let topic = answer.responses.iter().next().unwrap();
        topic.partitions.iter().next().unwrap().error_code
    });
    assert_eq!(code, ErrorCode::InvalidTopicException.code());
}

#[test]
fn each_api_does_with_a_view_what_its_row_says() {
    let site = Site::new(PROGRAM);
    let broker = site.start(0, "node.cores=1");
    let mut client = crate::cli::client(broker.core);
    create_ticks(&mut client);
    // The requests name groups and transactional ids too, whose coordinators must have loaded.
    let offsets = [(TopicPartition::new("ticks", 0), Offset(0))].into();
    client.set_committed_offsets("loaded", &offsets).unwrap();
    for name in ["view", "shut", "twin", "none"] {
        client.committed_offsets(name).unwrap();
        let config = ProducerConfig::default();
        drop(
            client
                .transactional_producer(name, PATIENCE, config)
                .unwrap(),
        );
    }
    let base = client.wait_for_topic("ticks").unwrap();
    let mut walker = Walker {
        client,
        wire: Wire::connect(broker.core),
        base: base.id,
    };
    let versions = ApiVersionsRequest {
        client_software_name: OWN_SOFTWARE.into(),
        client_software_version: "1".into(),
        ..ApiVersionsRequest::default()
    };
    let served: Vec<_> = walker
        .wire
        .ask(&versions, 3, |it| it.api_keys.iter().collect());
    let mut checked = 0;
    let mut breaches = Vec::new();
    for row in served {
        let api = api(row.api_key);
        if column(&api) == "NoTopic" {
            // `DescribeQuorum` names only the metadata log.
            let mut fields = api.request.structs.iter().flat_map(|it| &it.fields);
            let names_topic = fields.any(|field| field.name.contains("topic"));
            assert_eq!(names_topic, api.name == "DescribeQuorum", "{}", api.name);
            continue;
        }
        let first = row.min_version.max(api.request.versions.first);
        breaches.extend(walker.check(&api, first));
        breaches.extend(walker.check(&api, row.max_version));
        checked += 1;
    }
    assert!(breaches.is_empty(), "{breaches:#?}");
    assert!(checked >= 48, "{checked}");
    let client = &mut walker.client;
    assert_no_share_is_fetched(&mut walker.wire, client.wait_for_topic("shut").unwrap().id);
    assert_eq!(consume(client, "ticks"), [b"shown-A", b"other-B"]);
    let after = client.wait_for_topic("ticks").unwrap();
    assert_eq!((after.id, after.partitions.len()), (base.id, 1));
}
