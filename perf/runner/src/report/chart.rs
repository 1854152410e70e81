//! Line charts as SVG, and bars as HTML. The page needs no script and no other file.

use crate::units::number;

/// The plot's edges in a picture of 560 by 270.
const LEFT: f64 = 62.0;
const RIGHT: f64 = 540.0;
const TOP: f64 = 10.0;
const BOTTOM: f64 = 240.0;
/// The page has this many colors for series.
const COLORS: usize = 6;

/// Makes text safe between tags and in quoted attributes.
pub(super) fn escape(text: &str) -> String {
    let entities = [
        ('&', "&amp;"),
        ('<', "&lt;"),
        ('>', "&gt;"),
        ('"', "&quot;"),
    ];
    let replace = |text: String, (letter, entity): (char, &str)| text.replace(letter, entity);
    entities.into_iter().fold(text.to_owned(), replace)
}

/// Joins the pieces of a page.
pub(super) fn join(pieces: impl IntoIterator<Item = String>) -> String {
    pieces.into_iter().collect()
}

pub(super) struct Series {
    pub(super) name: String,
    pub(super) points: Vec<(f64, f64)>,
    /// A name for each point, which then gets a dot. Empty for a plain line.
    pub(super) marks: Vec<String>,
}

/// Labelled values, from the lowest to the highest. The first and the last are the axis's ends.
pub(super) struct Axis {
    ticks: Vec<(f64, String)>,
    is_logarithmic: bool,
}

impl Axis {
    /// From 0 to `max` or a little more, in steps of 1, 2 or 5 times a power of ten.
    pub(super) fn linear(max: f64, unit: &str) -> Axis {
        let max = if max > 0.0 { max } else { 1.0 };
        let power = 10_f64.powf((max / 5.0).log10().floor());
        let mut steps = [1.0, 2.0, 5.0].into_iter().map(|factor| factor * power);
        let step = steps.find(|step| max / step <= 6.0).unwrap_or(10.0 * power);
        let values = (0..=(max / step - 1e-9).ceil() as u32).map(|count| f64::from(count) * step);
        Axis {
            ticks: values.map(|value| (value, short(value) + unit)).collect(),
            is_logarithmic: false,
        }
    }

    /// The powers of ten around the values, and steps between them if they are few.
    pub(super) fn logarithmic(values: impl Iterator<Item = f64> + Clone) -> Axis {
        let powers = values.filter(|value| *value > 0.0).map(f64::log10);
        let low = powers.clone().reduce(f64::min).unwrap_or(0.0).floor() as i32;
        let high = powers.reduce(f64::max).unwrap_or(0.0).ceil() as i32;
        let high = high.max(low + 1);
        let factors = &[1.0, 2.0, 5.0][..if high - low <= 2 { 3 } else { 1 }];
        let decade = |power| {
            factors
                .iter()
                .map(move |factor| factor * 10_f64.powi(power))
        };
        let values = (low..high).flat_map(decade).chain([10_f64.powi(high)]);
        Axis {
            ticks: values.map(|value| (value, short(value))).collect(),
            is_logarithmic: true,
        }
    }

    /// For the number of nines of a percentile.
    pub(super) fn percentiles() -> Axis {
        let ticks = [
            (0.0, "p0"),
            (2_f64.log10(), "p50"),
            (1.0, "p90"),
            (2.0, "p99"),
        ];
        let ticks = ticks.into_iter().chain([(3.0, "p99.9"), (4.0, "p99.99")]);
        Axis {
            ticks: ticks
                .map(|(nines, name)| (nines, name.to_owned()))
                .collect(),
            is_logarithmic: false,
        }
    }

    /// Where a value lies between two positions of the picture.
    fn place(&self, value: f64, from: f64, to: f64) -> f64 {
        let scale = |value: f64| {
            if self.is_logarithmic {
                value.log10()
            } else {
                value
            }
        };
        let low = self.ticks[0].0;
        let high = self.ticks[self.ticks.len() - 1].0;
        let share = (scale(value.clamp(low, high)) - scale(low)) / (scale(high) - scale(low));
        from + share * (to - from)
    }
}

/// A number without zeros at its end.
fn short(value: f64) -> String {
    let text = number(value);
    if text.contains('.') {
        text.trim_end_matches('0').trim_end_matches('.').to_owned()
    } else {
        text
    }
}

pub(super) fn legend<'n>(names: impl Iterator<Item = &'n str>) -> String {
    let keys = names.enumerate().map(|(index, name)| {
        let color = index % COLORS;
        let name = escape(name);
        format!("<span><i class=\"c{color}\"></i>{name}</span>")
    });
    format!("<p class=\"legend\">{}</p>", join(keys))
}

pub(super) fn lines(title: &str, series: &[Series], across: &Axis, up: &Axis) -> String {
    let x = |value: f64| across.place(value, LEFT, RIGHT);
    let y = |value: f64| up.place(value, BOTTOM, TOP);
    let rows = up.ticks.iter().map(|(value, label)| {
        let y = y(*value);
        format!(
            "<path class=\"grid\" d=\"M{LEFT} {y:.1}H{RIGHT}\"/>\
             <text x=\"{}\" y=\"{:.1}\" text-anchor=\"end\">{label}</text>",
            LEFT - 8.0,
            y + 4.0
        )
    });
    let columns = across.ticks.iter().map(|(value, label)| {
        let x = x(*value);
        format!(
            "<path class=\"grid\" d=\"M{x:.1} {TOP}V{BOTTOM}\"/>\
             <text x=\"{x:.1}\" y=\"{}\" text-anchor=\"middle\">{label}</text>",
            BOTTOM + 20.0
        )
    });
    let curves = series.iter().enumerate().map(|(index, one)| {
        let points = one
            .points
            .iter()
            .map(|(a, b)| format!("{:.1},{:.1} ", x(*a), y(*b)));
        let color = index % COLORS;
        let points = join(points);
        let name = escape(&one.name);
        format!("<polyline class=\"c{color}\" points=\"{points}\"><title>{name}</title></polyline>")
    });
    let mut picture = join(rows.chain(columns).chain(curves));
    for (color, one) in (0..COLORS).cycle().zip(series) {
        picture.extend(one.points.iter().zip(&one.marks).map(|(at, mark)| {
            let x = x(at.0);
            let y = y(at.1);
            let mark = escape(mark);
            format!(
                "<circle class=\"c{color}\" cx=\"{x:.1}\" cy=\"{y:.1}\" r=\"4\">\
                 <title>{mark}</title></circle>"
            )
        }));
    }
    let title = escape(title);
    let legend = legend(series.iter().map(|one| &*one.name));
    format!(
        "<figure><figcaption>{title}</figcaption>\
         <svg viewBox=\"0 0 560 270\" role=\"img\" aria-label=\"{title}\">{picture}</svg>\
         {legend}</figure>\n"
    )
}

/// Bars of one scale, each with a label, a value and the number of its color.
pub(super) fn bars(title: &str, bars: &[(&str, f64, usize)]) -> String {
    let max = bars
        .iter()
        .map(|bar| bar.1)
        .fold(f64::MIN_POSITIVE, f64::max);
    let rows = bars.iter().map(|(label, value, color)| {
        let label = escape(label);
        let width = 100.0 * value / max;
        let value = number(*value);
        format!(
            "<span title=\"{label}\">{label}</span>\
             <div><i class=\"c{color}\" style=\"width:{width:.1}%\"></i></div><b>{value}</b>"
        )
    });
    let title = escape(title);
    let rows = join(rows);
    format!("<figure><figcaption>{title}</figcaption><div class=\"bars\">{rows}</div></figure>\n")
}
