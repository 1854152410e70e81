//! Answers that refuse a request.

use std::task::{Context, Poll, Waker};

use streambus_proto::error_code::ErrorCode;
use streambus_proto::messages::{self, Message, Request, Response};
use streambus_proto::wire::{Reader, Writer};

use crate::sample::{Make, sample};
use crate::tables;

/// Versions whose answer has no error field: Kafka answers them as if nothing had been found.
const SILENT: [(&str, i16); 2] = [("DescribeLogDirsRequest", 1), ("DescribeLogDirsRequest", 2)];

const CODE: ErrorCode = ErrorCode::NotCoordinator;
const THROTTLE_TIME_MS: i32 = 1_234;

/// Refuses the request encoded in `bytes`. Returns the bytes of the answer, its error codes with
/// their counts, and the number of entries visited.
fn refused<'a, R: Request<'a>>(bytes: &'a [u8], version: i16) -> (Vec<u8>, Vec<(i16, u64)>, u64) {
    let request = R::read(&mut Reader::new(bytes), version).expect(R::NAME);
    let mut entries = 0;
    let answer = request.refused(version, CODE, Some("why"), async || entries += 1);
    let mut context = Context::from_waker(Waker::noop());
    let Poll::Ready(answer) = std::pin::pin!(answer).as_mut().poll(&mut context) else {
        panic!("nothing waits but `pause`");
    };
    let mut answer = answer.expect(R::NAME);
    answer.set_throttle(THROTTLE_TIME_MS);
    let mut writer = Writer::new();
    answer.write(&mut writer, version).expect(R::NAME);
    let errors = writer.errors().to_vec();
    (writer.into_parts().0, errors, entries)
}

macro_rules! each_is_refused {
    ($($request:ident $response:ident)*) => {
        let tables = tables();
        let table = |name| tables.iter().find(|table| table.name == name).expect(name);
        $(
            let request = table(stringify!($request));
            let response = table(stringify!($response));
            for version in messages::$request::FIRST..=messages::$request::LAST {
                let at = format!("{} {version}", request.name);
                let full = sample(request, version, Make::Full, 1);
                let (bytes, errors, entries) = refused::<messages::$request>(&full.bytes, version);
                let mut reader = Reader::new(&bytes);
                let answer = messages::$response::read(&mut reader, version).expect(&at);
                reader.finish().expect(&at);
                let silent = SILENT.contains(&(request.name.as_str(), version));
                let codes: Vec<i16> = errors.iter().map(|(code, _)| *code).collect();
                let expected = if silent { vec![] } else { vec![i16::from(CODE)] };
                assert_eq!(codes, expected, "{at}");
                let reported = format!("{answer:?}").contains("throttle_time_ms: 1234");
                let has_room = response.structs[0].fields.iter().any(|field| {
                    field.name == "throttle_time_ms"
                        && (field.versions.first..=field.versions.last).contains(&version)
                });
                assert_eq!(reported, has_room, "{at}");
                let carried: u64 = errors.iter().map(|(_, times)| *times).sum();
                assert!(carried <= entries + 1, "{at}: a pause before each entry");
            }
        )*
    };
}

#[test]
fn every_request_can_be_refused() {
    // Proves for every API and version that a refusal can be encoded, carries only the given code,
    // yields between its entries, and has the throttle time if the version has that field.
    streambus_proto::every_message!(each_is_refused);
}
