//! Rates and lags.

use super::Faces;
use crate::process::eventually;

#[test]
fn a_topic_without_series_of_its_own_has_rates() {
    let faces = Faces::of_one("metrics.topics_max=1");
    faces.good("topic create quiet -p 1");
    faces.good("topic create busy -p 1");
    eventually("the busy topic comes first", || {
        faces.write("busy", 0, "x");
        let items = &faces.http.get("/topics?sort=rate&order=desc")["items"];
        assert_eq!(items[1]["bytes_in"], 0.0);
        items[0]["name"] == "busy"
    });
}
