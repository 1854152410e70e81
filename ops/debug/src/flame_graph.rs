//! Draws a profile as a flame graph: one SVG file without scripts. Callers are at the top.

use std::collections::BTreeMap;
use std::fmt::Write;

use crate::profiles::Profile;

const WIDTH: f64 = 1_400.0;
const ROW_HEIGHT: u32 = 17;
/// The rows of the heading.
const HEADING_ROWS: u32 = 2;
/// The width of a letter of the font.
const LETTER_WIDTH: f64 = 6.7;
/// Narrower frames are left out. This bounds the size of the file.
const FRAME_WIDTH_MIN: f64 = 0.7;

/// A function with all that it calls.
#[derive(Default)]
struct Call<'a> {
    value: u64,
    callees: BTreeMap<&'a str, Call<'a>>,
}

struct Canvas {
    out: String,
    total: u64,
    is_time: bool,
    rows: u32,
}

pub(crate) fn draw(profile: &Profile) -> String {
    let mut root = Call::default();
    for sample in &profile.samples {
        let frames = sample.stack.iter().flat_map(|at| &profile.frames[at]);
        let names = frames.rev().map(|frame| frame.function.as_str());
        let mut call = &mut root;
        call.value += sample.values[1];
        for name in sample.thread.as_deref().into_iter().chain(names) {
            call = call.callees.entry(name).or_default();
            call.value += sample.values[1];
        }
    }
    let mut canvas = Canvas {
        out: String::new(),
        total: root.value.max(1),
        is_time: profile.measures[1].1 == "nanoseconds",
        rows: HEADING_ROWS,
    };
    canvas.call("all", &root, 0, HEADING_ROWS);
    let what = match profile.measures[1].0 {
        "cpu" => "CPU time",
        "delay" => "Time that tasks waited",
        "alloc_space" => "Allocated",
        _ => "Heap in use",
    };
    let note = profile.comment.as_deref();
    let note = note.map_or_else(String::new, |text| format!(" ({})", escaped(text)));
    let amount = canvas.amount(root.value);
    let height = (canvas.rows + 1) * ROW_HEIGHT;
    format!(
        r#"<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 {WIDTH} {height}" font-family="monospace" font-size="11">
<rect width="100%" height="100%" fill="white"/>
<text x="4" y="21" font-size="15">{what}: {amount}{note}. Point at a frame to see its whole name.</text>
{}</svg>
"#,
        canvas.out
    )
}

#[expect(
    clippy::cast_possible_truncation,
    clippy::cast_precision_loss,
    clippy::cast_sign_loss,
    reason = "these are pixels, and rounded figures for people"
)]
impl Canvas {
    fn amount(&self, value: u64) -> String {
        if self.is_time {
            format!("{:.2} s", value as f64 / 1e9)
        } else {
            format!("{:.1} MiB", value as f64 / f64::from(1 << 20))
        }
    }

    /// Draws a call and its callees. `before` is the value of all calls to its left.
    fn call(&mut self, name: &str, call: &Call<'_>, mut before: u64, row: u32) {
        let share = |value: u64| value as f64 / self.total as f64;
        let left = WIDTH * share(before);
        let width = WIDTH * share(call.value);
        if width < FRAME_WIDTH_MIN {
            return;
        }
        let top = row * ROW_HEIGHT;
        let percent = 100.0 * share(call.value);
        let amount = self.amount(call.value);
        let tint = name.len() * 7 % 24;
        // The broker's own functions are orange, all others blue.
        let hue = tint + if name.contains("streambus") { 18 } else { 190 };
        let label = shortened(name, ((width - 4.0) / LETTER_WIDTH) as usize);
        let _ = writeln!(
            self.out,
            r#"<g><title>{} ({amount}, {percent:.1} %)</title><rect x="{left:.1}" y="{top}" width="{width:.1}" height="16" fill="hsl({hue},80%,76%)" stroke="white" stroke-width="0.5"/><text x="{:.1}" y="{}">{}</text></g>"#,
            escaped(name),
            left + 2.0,
            top + 12,
            escaped(&label),
        );
        self.rows = self.rows.max(row + 1);
        for (name, callee) in &call.callees {
            self.call(name, callee, before, row + 1);
            before += callee.value;
        }
    }
}

/// The end of a name says the most.
fn shortened(name: &str, letters_max: usize) -> String {
    let name = name.trim_end_matches("::{{closure}}");
    match name.chars().count() {
        letters if letters <= letters_max => name.to_owned(),
        _ if letters_max < 4 => String::new(),
        letters => {
            let end = name.chars().skip(letters + 1 - letters_max);
            std::iter::once('…').chain(end).collect()
        }
    }
}

fn escaped(text: &str) -> String {
    let text = text.replace(char::is_control, " ").replace('&', "&amp;");
    text.replace('<', "&lt;").replace('>', "&gt;")
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use streambus_profile::Frame;

    use super::*;
    use crate::profiles::Sample;

    #[test]
    fn a_frame_is_as_wide_as_its_share_and_its_name_is_text() {
        let frame = |function: &str| {
            vec![Frame {
                function: function.to_owned(),
                file: String::new(),
                line: 0,
            }]
        };
        let sample = |stack: &[u64], mib: u64| Sample {
            thread: None,
            stack: stack.to_vec(),
            values: [1, mib << 20],
        };
        let drawn = draw(&Profile {
            measures: [("inuse_objects", "count"), ("inuse_space", "bytes")],
            period: 1,
            duration: Duration::ZERO,
            comment: None,
            samples: vec![sample(&[2, 1], 1), sample(&[3, 1], 3)],
            frames: [(1, frame("main")), (2, frame("<a>&")), (3, frame("b"))].into(),
        });
        for expected in [
            r#"main (4.0 MiB, 100.0 %)</title><rect x="0.0" y="51" width="1400.0""#,
            r#"&lt;a&gt;&amp; (1.0 MiB, 25.0 %)</title><rect x="0.0" y="68" width="350.0""#,
            r#"b (3.0 MiB, 75.0 %)</title><rect x="350.0" y="68" width="1050.0""#,
        ] {
            assert!(drawn.contains(expected), "{drawn}");
        }
    }
}
