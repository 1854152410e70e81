//! Backups in a bucket whose server misbehaves. The server keeps its objects in the site's folder.

use std::fmt::Write as _;
use std::io::{BufRead, BufReader, Read, Write};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::sync::{Arc, Mutex};

use streambus_telemetry::audit::rfc_3339;

use super::damage::files;
use super::*;

/// What a server does with `start-after`.
#[derive(Clone, Copy, PartialEq, Eq)]
enum StartAfter {
    Obeyed,
    Ignored,
    /// The answer has no key, and says that more follow.
    Stuck,
}

/// Lists one key at a time, and gives no token for the rest.
struct CurtServer {
    address: SocketAddr,
    /// The head of each request.
    requests: Arc<Mutex<Vec<String>>>,
}

impl CurtServer {
    fn start(site: &Site, start_after: StartAfter) -> CurtServer {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let server = CurtServer {
            address: listener.local_addr().unwrap(),
            requests: Arc::default(),
        };
        let home = site.path("");
        let requests = Arc::clone(&server.requests);
        std::thread::spawn(move || {
            for mut stream in listener.incoming().flatten() {
                let (head, body) = request(&stream);
                let (status, body) = answer(&home, &head, &body, start_after);
                requests.lock().unwrap().push(head);
                let length = body.len();
                let head = format!(
                    "HTTP/1.1 {status}\r\nContent-Length: {length}\r\nETag: \"1\"\r\nConnection: close\r\n\r\n"
                );
                // The command may have ended.
                let _ = stream.write_all(&[head.as_bytes(), &body].concat());
            }
        });
        server
    }

    /// Runs a command whose only credentials are in a file. This server is its metadata service.
    fn run(&self, site: &Site, line: &str) -> CommandOutput {
        let credentials = "[default]\naws_access_key_id=of-the-file\naws_secret_access_key=s\n";
        std::fs::write(site.path("credentials"), credentials).unwrap();
        let mut command = site.command(line);
        let url = format!("http://{}", self.address);
        command.env_clear().env("XDG_CONFIG_HOME", site.path(""));
        command.env("AWS_ENDPOINT_URL", &url);
        command.env("AWS_METADATA_ENDPOINT", &url);
        command.env("AWS_SHARED_CREDENTIALS_FILE", site.path("credentials"));
        command.output().unwrap().into()
    }
}

fn header<'a>(head: &'a str, name: &str) -> Option<&'a str> {
    head.lines().find_map(|line| line.strip_prefix(name))
}

fn request(stream: &TcpStream) -> (String, Vec<u8>) {
    let mut reader = BufReader::new(stream);
    let mut head = String::new();
    while reader.read_line(&mut head).unwrap_or(0) > 2 {}
    let length = header(&head, "content-length: ").map_or(0, |it| it.parse().unwrap());
    let mut body = vec![0; length];
    reader.read_exact(&mut body).unwrap();
    (head, body)
}

fn answer(
    home: &std::path::Path,
    head: &str,
    body: &[u8],
    start_after: StartAfter,
) -> (String, Vec<u8>) {
    let mut words = head.split(' ');
    let method = words.next().unwrap();
    let target = words.next().unwrap_or_default().replace("%2F", "/");
    let (path, query) = target.split_once('?').unwrap_or((&target, ""));
    let parameter = |name: &str| query.split('&').find_map(|it| it.strip_prefix(name));
    let file = path.strip_prefix("/bucket/").map(|key| home.join(key));
    let empty = |status: &str| (status.to_owned(), Vec::new());
    match (method, parameter("prefix="), file) {
        ("GET", Some(_), _)
            if start_after == StartAfter::Stuck && query.contains("start-after") =>
        {
            let xml = "<ListBucketResult><IsTruncated>true</IsTruncated></ListBucketResult>";
            ("200 OK".to_owned(), xml.into())
        }
        ("GET", Some(prefix), _) => {
            let after = parameter("start-after=").filter(|_| start_after == StartAfter::Obeyed);
            let listing = listing(home, prefix, after.unwrap_or_default());
            ("200 OK".to_owned(), listing.into_bytes())
        }
        ("GET", None, Some(file)) => {
            let Ok(mut bytes) = std::fs::read(file) else {
                return empty("404 Not Found");
            };
            let size = bytes.len();
            let last = header(head, "range: bytes=0-").unwrap();
            bytes.truncate(last.parse::<usize>().unwrap().saturating_add(1));
            let range = format!("Content-Range: bytes 0-{}/{size}", bytes.len() - 1);
            (format!("206 Partial Content\r\n{range}"), bytes)
        }
        ("PUT", _, Some(file)) => {
            std::fs::create_dir_all(file.parent().unwrap()).unwrap();
            std::fs::write(file, body).unwrap();
            empty("200 OK")
        }
        ("DELETE", _, Some(file)) => {
            std::fs::remove_file(file).unwrap();
            empty("204 No Content")
        }
        _ => empty("400 Bad Request"),
    }
}

fn listing(home: &std::path::Path, prefix: &str, after: &str) -> String {
    let paths = files(&home.join(prefix));
    let key = |path: &PathBuf| path.strip_prefix(home).unwrap().display().to_string();
    let mut keys: Vec<_> = paths.iter().map(key).filter(|key| **key > *after).collect();
    keys.sort();
    let mut xml = format!(
        "<ListBucketResult><IsTruncated>{}</IsTruncated>",
        keys.len() > 1
    );
    if let Some(key) = keys.first() {
        let facts = std::fs::metadata(home.join(key)).unwrap();
        let written = facts
            .modified()
            .unwrap()
            .duration_since(std::time::UNIX_EPOCH);
        let written = rfc_3339(written.unwrap().as_millis().try_into().unwrap());
        let size = facts.len();
        write!(xml, "<Contents><Key>{key}</Key><Size>{size}</Size><LastModified>{written}</LastModified></Contents>").unwrap();
    }
    xml + "</ListBucketResult>"
}

/// Three backups in the folder `b`, of which each has a chunk of its own.
fn three_backups(site: &Site) {
    let mut node = Node::start(site, 0);
    node.good("topic create t -p 1");
    for value in ["a", "b", "c"] {
        node.write("t", value);
        node.good("backup create --to b --full");
    }
}

const PRUNE: &str = "backup prune --from s3://bucket/b --keep-last 2 --grace 0s";

#[test]
fn a_prune_sees_the_backups_behind_a_short_listing_or_deletes_nothing() {
    let site = Site::new(PROGRAM);
    three_backups(&site);
    let counts = || ["b/backups", "b/chunks"].map(|it| files(&site.path(it)).len());

    let refused = CurtServer::start(&site, StartAfter::Ignored).run(&site, PRUNE);
    assert_eq!((refused.code, counts()), (Some(1), [3, 3]), "{refused:?}");
    assert!(refused.errors.contains("start-after"), "{refused:?}");

    let stuck = CurtServer::start(&site, StartAfter::Stuck);
    let refused = stuck.run(&site, PRUNE);
    assert_eq!((refused.code, counts()), (Some(1), [3, 3]), "{refused:?}");
    assert!(stuck.requests.lock().unwrap().len() < 20);

    let pruned = CurtServer::start(&site, StartAfter::Obeyed).run(&site, PRUNE);
    assert_eq!((pruned.code, counts()), (Some(0), [2, 2]), "{pruned:?}");
    site.good("backup verify --from b");
}

#[test]
fn the_credentials_file_comes_before_the_role_of_the_instance() {
    let site = Site::new(PROGRAM);
    three_backups(&site);
    let server = CurtServer::start(&site, StartAfter::Obeyed);
    let line = "backup list --from s3://bucket/b --instance-credentials";
    let listed = server.run(&site, line);
    assert_eq!(listed.code, Some(0), "{listed:?}");
    for head in server.requests.lock().unwrap().iter() {
        assert!(head.contains("Credential=of-the-file/"), "{head}");
    }
}
