//! Reads a file of offsets: lines of `TOPIC,PARTITION,OFFSET`, as Kafka's tool, a spreadsheet or a
//! person writes them.

use streambus_client::blocking::Offsets;
use streambus_client::partition::TopicPartition;
use streambus_proto::ids::Offset;
use streambus_terminal::files::read_text;

use crate::CliError;

/// What may separate fields, besides spaces. A comma comes last, because a file with another
/// separator may have commas in its numbers. No topic has any of these in its name.
const SEPARATORS: [char; 4] = ['\t', ';', '|', ','];
const QUOTES: [char; 2] = ['"', '\''];
/// The headings of the offset: ours, and those of `kafka-consumer-groups`.
const OFFSET_HEADINGS: [&str; 4] = ["offset", "after", "current-offset", "new-offset"];

/// Reads the offsets in a file.
pub(crate) fn read(path: &str) -> Result<Offsets, CliError> {
    let refused = |reason| CliError::Refused(format!("{path} is refused: {reason}"));
    let text = read_text(path).map_err(|error| refused(error.to_string()))?;
    parse(&text).map_err(refused)
}

/// Where a line has which field.
struct Columns {
    topic: usize,
    partition: usize,
    offset: usize,
    /// The number of fields.
    count: usize,
}

impl Columns {
    const WITHOUT_HEADER: Columns = Columns {
        topic: 0,
        partition: 1,
        offset: 2,
        count: 3,
    };

    /// The columns that a header names. `None` if the fields are no header.
    fn of_header(fields: &[&str]) -> Option<Columns> {
        let place = |names: &[&str]| {
            let is_named = |at: &usize| {
                let heading = fields[*at].to_lowercase().replace(['_', ' '], "-");
                names.contains(&heading.as_str())
            };
            let mut places = (0..fields.len()).filter(is_named);
            places.next().filter(|_| places.next().is_none())
        };
        Some(Columns {
            topic: place(&["topic"])?,
            partition: place(&["partition"])?,
            offset: place(&OFFSET_HEADINGS)?,
            count: fields.len(),
        })
    }

    fn read(&self, fields: &[&str]) -> Result<(TopicPartition, Offset), String> {
        // One field more may be the rest of `1,000`.
        let needed = self.topic.max(self.partition).max(self.offset) + 1;
        if !(needed..=self.count).contains(&fields.len()) || fields[self.topic].is_empty() {
            return Err(
                "expected TOPIC,PARTITION,OFFSET, or a header above that names these columns"
                    .to_owned(),
            );
        }
        let is_in_name = |letter: char| letter.is_ascii_alphanumeric() || "._-".contains(letter);
        if let Some(letter) = fields[self.topic].chars().find(|one| !is_in_name(*one)) {
            return Err(format!("no topic has {letter:?} in its name"));
        }
        let index = number("partition", fields[self.partition])?;
        let offset = number("offset", fields[self.offset])?;
        let partition = TopicPartition::new(fields[self.topic], index);
        Ok((partition, Offset(offset)))
    }
}

/// Parses digits. A spreadsheet may add `.0`; `1.000` may be one or a thousand.
fn number<T: std::str::FromStr>(what: &str, field: &str) -> Result<T, String> {
    let digits = field.strip_suffix(".0").unwrap_or(field);
    let number = digits.parse().ok().filter(|_| !digits.starts_with('-'));
    number.ok_or_else(|| format!("the {what} {field:?} must be a number of digits only"))
}

/// # Errors
/// The line number and the problem.
fn parse(text: &str) -> Result<Offsets, String> {
    let mut offsets = Offsets::new();
    let mut columns = Columns::WITHOUT_HEADER;
    for (number, line) in (1..).zip(text.lines()) {
        let fields = fields(line);
        // Excel reads and writes `sep=;` above the header.
        if fields.is_empty() || fields[0].starts_with('#') || fields[0].starts_with("sep=") {
            continue;
        }
        if let Some(named) = Columns::of_header(&fields) {
            columns = named;
            continue;
        }
        let (partition, offset) = columns
            .read(&fields)
            .map_err(|why| format!("line {number} is {:?}; {why}", line.trim()))?;
        if offsets.insert(partition.clone(), offset).is_some() {
            return Err(format!("line {number} names {partition} again"));
        }
    }
    if offsets.is_empty() {
        return Err("it names no partition".to_owned());
    }
    Ok(offsets)
}

/// The fields of a line, without quotes, spaces around them, and empty ones at the end.
fn fields(line: &str) -> Vec<&str> {
    let split = |is_separator: &dyn Fn(char) -> bool| {
        let mut is_quoted = false;
        let ends_field = |letter| {
            is_quoted ^= letter == '"';
            !is_quoted && is_separator(letter)
        };
        let fields = line.split(ends_field);
        let fields = fields.map(|field| field.trim().trim_matches(QUOTES).trim());
        let mut fields: Vec<&str> = fields.collect();
        while fields.last() == Some(&"") {
            fields.pop();
        }
        fields
    };
    let by_separator = SEPARATORS.map(|separator| split(&|letter| letter == separator));
    if by_separator.iter().any(Vec::is_empty) {
        return Vec::new();
    }
    let is_filled = |fields: &Vec<&str>| fields.iter().filter(|one| !one.is_empty()).count() >= 3;
    let is_separated = |field: &&str| field.ends_with(SEPARATORS);
    let mut splits = by_separator.into_iter().filter(is_filled);
    let found = splits.find(|fields| !fields.iter().any(is_separated));
    found.unwrap_or_else(|| {
        let mut fields = split(&char::is_whitespace);
        fields.retain(|field| !field.is_empty());
        fields
    })
}

#[cfg(test)]
mod tests {
    use streambus_shards::sim::mutated;

    use super::*;

    fn offsets(pairs: &[(i32, i64)]) -> Offsets {
        let pair = |&(index, offset)| (TopicPartition::new("a.b", index), Offset(offset));
        pairs.iter().map(pair).collect()
    }

    #[test]
    fn a_file_means_the_same_however_it_is_written() {
        for text in [
            "a.b,1,20\n\n a.b, 0, 10",
            "TOPIC,PARTITION,OFFSET\na.b,0,10\na.b,1,20\n,,\n",
            "\"a.b\",\"0\",\"10\"\n'a.b','1','20'\n",
            "sep=;\ntopic;partition;offset;\na.b;0;10;\na.b;1;20.0;\n",
            "a.b\t0\t10\n\ta.b,\t1,\t20\n",
            "# before the test, twice\n  a.b   0  10\na.b|1|20\n",
            ",Offset,Topic,Partition,Note\n0,10,a.b,0,\"one, two\"\n1,20,a.b,1,\n",
            "TOPIC  PARTITION  BEFORE  AFTER\na.b    0  -  10\na.b    1  7  20\n",
            "GROUP TOPIC PARTITION CURRENT-OFFSET LOG-END-OFFSET\ng a.b 0 10 99\ng a.b 1 20 99\n",
        ] {
            assert_eq!(parse(text), Ok(offsets(&[(0, 10), (1, 20)])), "{text}");
        }
    }

    #[test]
    fn what_is_unclear_is_refused_with_its_line() {
        for (text, reason) in [
            ("", "it names no partition"),
            ("topic,partition,offset\n", "it names no partition"),
            ("a,0,5\na,1", "line 2 is \"a,1\"; expected"),
            ("a,O,5\na,1,5", "the partition \"O\" must be"),
            ("a,0,-5", "the offset \"-5\" must be"),
            ("a,0,1,000", "line 1 is"),
            ("a,0,\"1,000\"", "the offset \"1,000\" must be"),
            ("a;0;1.000", "the offset \"1.000\" must be"),
            ("a 0 1 000", "line 1 is"),
            ("a,0,1E+11", "the offset \"1E+11\" must be"),
            (",0,5", "line 1 is"),
            ("topic,partition,offset,after\na,0,1,2", "line 1 is"),
            ("a,0,5\na,0,6", "line 2 names a-0 again"),
            ("\x1b[2J,0,5", "no topic has '\\u{1b}' in its name"),
        ] {
            let error = parse(text).unwrap_err();
            assert!(error.contains(reason), "{text}: {error}");
        }
    }

    #[test]
    fn any_bytes_as_offsets_are_read_back_in_every_style() {
        mutated(&[b"a.b;0;10\n\"a.b\",1,20".to_vec()], |bytes| {
            // As a text, they are read or refused.
            let _ = parse(&String::from_utf8_lossy(bytes));
            let [style, numbers @ ..] = bytes.as_slice() else {
                return;
            };
            let separator = [",", ", ", ";", "\t", "|", "   "][usize::from(style % 6)];
            let quote = ["", "\"", "'"][usize::from(style / 6 % 3)];
            let line = |fields: [&str; 3]| {
                let quoted = fields.map(|field| format!("{quote}{field}{quote}"));
                quoted.join(separator) + "\n"
            };
            let numbers = numbers.iter().map(|byte| i64::from(*byte) << 40);
            let pairs: Vec<(i32, i64)> = (0..).zip(numbers.chain([0])).collect();
            let mut text = line(["Offset", "Topic", "Partition"]);
            for (index, offset) in &pairs {
                text += &line([&offset.to_string(), "a.b", &index.to_string()]);
            }
            assert_eq!(parse(&text), Ok(offsets(&pairs)));
        });
    }
}
