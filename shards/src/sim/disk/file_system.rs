//! The file system of one host, without faults: files, names and open descriptors. Every operation
//! takes effect at once.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::{Component, Path, PathBuf};

use super::Draw;
use super::content::{Content, Snapshot};
use super::names::{Entry, Names, NodeId, ROOT};
use super::pages::PAGE_BYTES;
use crate::OpenOptions;

/// The number of an open file in its process.
pub(crate) type Descriptor = u64;

#[derive(Debug)]
enum Node {
    File(Box<Content>),
    Directory,
}

/// An open file.
#[derive(Debug, Clone)]
pub(crate) struct Open {
    pub(crate) node: NodeId,
    pub(crate) path: PathBuf,
    pub(crate) options: OpenOptions,
}

/// The file system of a host.
#[derive(Debug)]
pub(crate) struct FileSystem {
    nodes: BTreeMap<NodeId, Node>,
    nodes_made: NodeId,
    names: Names,
    open: BTreeMap<Descriptor, Open>,
    opened: Descriptor,
    /// The capacity below each path, in bytes.
    capacities: BTreeMap<PathBuf, u64>,
}

/// An error of the kernel.
pub(crate) fn errno(code: i32) -> io::Error {
    io::Error::from_raw_os_error(code)
}

fn room_of(len: u64) -> u64 {
    len.next_multiple_of(PAGE_BYTES as u64)
}

/// The capacity of a disk without a limit.
const CAPACITY_BYTES: u64 = 1 << 40;

impl Default for FileSystem {
    fn default() -> FileSystem {
        FileSystem {
            nodes: BTreeMap::from([(ROOT, Node::Directory)]),
            nodes_made: ROOT,
            names: Names::default(),
            open: BTreeMap::new(),
            opened: 0,
            capacities: BTreeMap::new(),
        }
    }
}

impl FileSystem {
    fn add(&mut self, node: Node) -> NodeId {
        self.nodes_made += 1;
        self.nodes.insert(self.nodes_made, node);
        self.nodes_made
    }

    fn is_directory(&self, node: NodeId) -> bool {
        matches!(self.nodes.get(&node), Some(Node::Directory))
    }

    fn walk(&self, names: &[String]) -> io::Result<NodeId> {
        names.iter().try_fold(ROOT, |dir, name| {
            if !self.is_directory(dir) {
                return Err(errno(libc::ENOTDIR));
            }
            let node = self.names.get(&(dir, name.clone()));
            node.ok_or_else(|| errno(libc::ENOENT))
        })
    }

    /// Finds the file or directory at a path.
    pub(crate) fn find(&self, path: &Path) -> io::Result<NodeId> {
        self.walk(&names_of(path))
    }

    /// The directory entry of a path, whether or not it exists.
    fn entry(&self, path: &Path) -> io::Result<Entry> {
        let mut names = names_of(path);
        let name = names.pop().ok_or_else(|| errno(libc::EISDIR))?;
        let dir = self.walk(&names)?;
        if !self.is_directory(dir) {
            return Err(errno(libc::ENOTDIR));
        }
        Ok((dir, name))
    }

    fn content(&self, node: NodeId) -> io::Result<&Content> {
        match self.nodes.get(&node) {
            Some(Node::File(content)) => Ok(content),
            Some(Node::Directory) => Err(errno(libc::EISDIR)),
            None => Err(errno(libc::EBADF)),
        }
    }

    /// The content of a file, mutable.
    pub(crate) fn content_mut(&mut self, node: NodeId) -> io::Result<&mut Content> {
        match self.nodes.get_mut(&node) {
            Some(Node::File(content)) => Ok(content),
            Some(Node::Directory) => Err(errno(libc::EISDIR)),
            None => Err(errno(libc::EBADF)),
        }
    }

    /// Like `open(2)`.
    pub(crate) fn open(&mut self, path: &Path, options: OpenOptions) -> io::Result<Descriptor> {
        let create = options.create || options.create_new;
        let node = match self.find(path) {
            Ok(_) if options.create_new => return Err(errno(libc::EEXIST)),
            Ok(node) if self.is_directory(node) && (options.write || create) => {
                return Err(errno(libc::EISDIR));
            }
            Ok(node) => node,
            Err(error) if create && error.raw_os_error() == Some(libc::ENOENT) => {
                let entry = self.entry(path)?;
                let node = self.add(Node::File(Box::default()));
                self.names.change(vec![(entry, Some(node))]);
                node
            }
            Err(error) => return Err(error),
        };
        self.opened += 1;
        let open = Open {
            node,
            path: path.to_path_buf(),
            options,
        };
        self.open.insert(self.opened, open);
        Ok(self.opened)
    }

    /// Closes a descriptor. A file without a name disappears with its last descriptor.
    pub(crate) fn close(&mut self, descriptor: Descriptor) {
        if let Some(open) = self.open.remove(&descriptor)
            && self.names.entry_of(open.node).is_none()
        {
            self.collect();
        }
    }

    /// An open file.
    pub(crate) fn opened(&self, descriptor: Descriptor) -> io::Result<&Open> {
        self.open.get(&descriptor).ok_or_else(|| errno(libc::EBADF))
    }

    /// All open files.
    pub(crate) fn all_opened(&self) -> impl Iterator<Item = &Open> {
        self.open.values()
    }

    /// Like `pread(2)`.
    pub(crate) fn read(&self, node: NodeId, position: u64, len: usize) -> io::Result<Vec<u8>> {
        Ok(self.content(node)?.read(position, len))
    }

    /// Like `pwrite(2)`. Returns the number of bytes written, which is smaller if the disk is full.
    pub(crate) fn write(&mut self, node: NodeId, position: u64, bytes: &[u8]) -> io::Result<usize> {
        let end = position + bytes.len() as u64;
        let fits = self.fit(node, end)?;
        let count = bytes.len() - usize::try_from(end - fits.max(position)).expect("a part of it");
        if count == 0 && !bytes.is_empty() {
            return Err(errno(libc::ENOSPC));
        }
        self.content_mut(node)?.write(position, &bytes[..count]);
        Ok(count)
    }

    /// Like `fallocate(2)`.
    pub(crate) fn allocate(&mut self, node: NodeId, len: u64) -> io::Result<()> {
        let len = len.max(self.content(node)?.len());
        if self.fit(node, len)? < len {
            return Err(errno(libc::ENOSPC));
        }
        self.content_mut(node)?.set_len(len);
        Ok(())
    }

    /// Like `ftruncate(2)`. This model counts space by length, so extending a file needs space.
    pub(crate) fn set_len(&mut self, node: NodeId, len: u64) -> io::Result<()> {
        if self.fit(node, len)? < len {
            return Err(errno(libc::ENOSPC));
        }
        self.content_mut(node)?.set_len(len);
        Ok(())
    }

    /// The length of a file.
    pub(crate) fn len(&self, node: NodeId) -> io::Result<u64> {
        match self.nodes.get(&node) {
            Some(Node::Directory) => Ok(PAGE_BYTES as u64),
            _ => Ok(self.content(node)?.len()),
        }
    }

    /// The length that the file can reach on its way to `len`.
    fn fit(&self, node: NodeId, len: u64) -> io::Result<u64> {
        let now = self.content(node)?.len();
        if len <= now || self.capacities.is_empty() {
            return Ok(len);
        }
        let path = self.path_of(node).unwrap_or_default();
        let mut fits = len;
        for (under, capacity) in &self.capacities {
            if path.starts_with(under) {
                let others = self.used(under) - room_of(now);
                fits = fits
                    .min(capacity.saturating_sub(others) / PAGE_BYTES as u64 * PAGE_BYTES as u64);
            }
        }
        Ok(fits.max(now).min(len))
    }

    /// What a sync covers that begins now.
    pub(crate) fn begin_sync(&self, node: NodeId) -> io::Result<Snapshot> {
        Ok(self.content(node)?.begin_sync())
    }

    /// Like `unlink(2)`.
    pub(crate) fn remove(&mut self, path: &Path) -> io::Result<()> {
        let node = self.find(path)?;
        if self.is_directory(node) {
            return Err(errno(libc::EISDIR));
        }
        let entry = self.entry(path)?;
        self.names.change(vec![(entry, None)]);
        Ok(())
    }

    /// Like `rename(2)`, for files.
    pub(crate) fn rename(&mut self, from: &Path, to: &Path) -> io::Result<()> {
        let node = self.find(from)?;
        let from = self.entry(from)?;
        let to = self.entry(to)?;
        if self.is_directory(node) || self.names.get(&to).is_some_and(|it| self.is_directory(it)) {
            return Err(errno(libc::EISDIR));
        }
        if from != to {
            self.names.change(vec![(from, None), (to, Some(node))]);
        }
        Ok(())
    }

    /// What a sync of a directory covers that begins now.
    pub(crate) fn begin_sync_dir(&self, path: &Path) -> io::Result<Vec<u64>> {
        Ok(self.names.begin_sync(self.find(path)?))
    }

    /// Makes the changes durable that a sync covers.
    pub(crate) fn complete_sync_dir(&mut self, changes: &[u64]) {
        self.names.complete_sync(changes);
        self.collect();
    }

    /// Like `mkdir -p`.
    pub(crate) fn create_dir_all(&mut self, path: &Path) -> io::Result<()> {
        let mut dir = ROOT;
        for name in names_of(path) {
            let entry = (dir, name);
            dir = match self.names.get(&entry) {
                Some(node) if self.is_directory(node) => node,
                Some(_) => return Err(errno(libc::ENOTDIR)),
                None => {
                    let node = self.add(Node::Directory);
                    self.names.change(vec![(entry, Some(node))]);
                    node
                }
            };
        }
        Ok(())
    }

    /// The names in a directory.
    pub(crate) fn list(&self, path: &Path) -> io::Result<Vec<String>> {
        let dir = self.find(path)?;
        if !self.is_directory(dir) {
            return Err(errno(libc::ENOTDIR));
        }
        let entries = self.names.entries(dir);
        Ok(entries.map(|(name, _)| name.to_owned()).collect())
    }

    /// Makes all names durable, as on a machine that was set up long ago.
    pub(crate) fn settle_names(&mut self) {
        self.names.settle();
        self.collect();
    }

    /// The path of a node. For a file without a name, the path that was used to open it.
    pub(crate) fn path_of(&self, node: NodeId) -> Option<PathBuf> {
        if node == ROOT {
            return Some(PathBuf::from("/"));
        }
        if let Some((dir, name)) = self.names.entry_of(node) {
            return self.path_of(*dir).map(|above| above.join(name));
        }
        let mut open = self.open.values();
        open.find(|open| open.node == node)
            .map(|open| open.path.clone())
    }

    /// All files that have a name or are open, with their lengths, ordered by path.
    pub(crate) fn files(&self) -> Vec<(PathBuf, NodeId, u64)> {
        let mut files = Vec::new();
        for (number, node) in &self.nodes {
            if let (Node::File(content), Some(path)) = (node, self.path_of(*number)) {
                files.push((path, *number, content.len()));
            }
        }
        files.sort();
        files
    }

    /// The bytes that the files below a path use, in whole pages.
    pub(crate) fn used(&self, under: &Path) -> u64 {
        let files = self.files();
        let below = files.iter().filter(|(path, ..)| path.starts_with(under));
        below.map(|(_, _, len)| room_of(*len)).sum()
    }

    /// Limits the capacity below a path; `None` removes the limit.
    pub(crate) fn set_capacity(&mut self, under: &Path, bytes: Option<u64>) {
        match bytes {
            Some(bytes) => drop(self.capacities.insert(under.to_path_buf(), bytes)),
            None => drop(self.capacities.remove(under)),
        }
    }

    /// The total and free bytes at a path, by the lowest limit above it.
    pub(crate) fn space(&self, path: &Path) -> io::Result<(u64, u64)> {
        self.find(path)?;
        let mut limits = self.capacities.iter();
        let limit = limits.rfind(|(under, _)| path.starts_with(under));
        let (under, all) = limit.map_or((Path::new("/"), CAPACITY_BYTES), |(under, bytes)| {
            (under.as_path(), *bytes)
        });
        Ok((all, all.saturating_sub(self.used(under))))
    }

    /// Closes all files, because the process has ended.
    pub(crate) fn close_all(&mut self) {
        self.open.clear();
        self.collect();
    }

    /// The power fails.
    pub(crate) fn power_loss(&mut self, draw: Draw<'_>) {
        self.open.clear();
        for node in self.nodes.values_mut() {
            if let Node::File(content) = node {
                content.power_loss(draw);
            }
        }
        self.names.power_loss(draw);
        self.collect();
    }

    /// Removes nodes that have no name and are not open.
    fn collect(&mut self) {
        let open: BTreeSet<NodeId> = self.open.values().map(|open| open.node).collect();
        loop {
            let named = self.names.nodes();
            let gone: BTreeSet<NodeId> = self
                .nodes
                .keys()
                .copied()
                .filter(|node| *node != ROOT && !named.contains(node) && !open.contains(node))
                .collect();
            if gone.is_empty() {
                return;
            }
            self.nodes.retain(|node, _| !gone.contains(node));
            self.names.forget_in(&gone);
        }
    }
}

/// The names in a path, from the root on. A relative path starts at the root too.
fn names_of(path: &Path) -> Vec<String> {
    let mut names = Vec::new();
    for component in path.components() {
        match component {
            Component::Normal(name) => names.push(name.to_string_lossy().into_owned()),
            Component::ParentDir => drop(names.pop()),
            Component::RootDir | Component::CurDir | Component::Prefix(_) => {}
        }
    }
    names
}
