//! Finds the configuration and the layers in the output of `docker save`.
//!
//! Docker 25 changed the layout to that of OCI, but both have a `manifest.json` with the paths.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, BufReader, Read, Seek};
use std::os::unix::fs::FileExt;
use std::path::{Component, Path, PathBuf};

use digest_io::IoWrapper;
use remuda_api::image::{ImageBlob, ImageManifest};
use serde::Deserialize;
use sha2::{Digest, Sha256};

/// `manifest.json` lists at most a few hundred paths.
const INDEX_MAX_BYTES: u64 = 1 << 20;

/// A saved image.
pub(super) struct Archive {
    pub(super) file: File,
    pub(super) manifest: ImageManifest,
    /// The position of each file in the archive, by digest.
    pub(super) offsets: BTreeMap<String, u64>,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Index {
    config: PathBuf,
    layers: Option<Vec<PathBuf>>,
}

impl Archive {
    pub(super) fn read(mut file: File) -> io::Result<Archive> {
        file.rewind()?;
        let (mut files, mut links) = (BTreeMap::new(), BTreeMap::new());
        for entry in tar::Archive::new(BufReader::with_capacity(1 << 20, &file)).entries()? {
            let mut entry = entry?;
            let path = normalised(&entry.path()?);
            // A layer that occurs twice is stored once.
            if let Some(target) = entry.link_name()? {
                links.insert(path.clone(), normalised(&path.with_file_name(&*target)));
                continue;
            }
            let (offset, mut hash) = (entry.raw_file_position(), IoWrapper(Sha256::new()));
            let size_bytes = io::copy(&mut entry.by_ref(), &mut hash)?;
            files.insert(
                path,
                (ImageBlob { digest: format!("sha256:{}", hex::encode(hash.0.finalize())), size_bytes }, offset),
            );
        }
        let find = |path: &Path| {
            let path = normalised(path);
            let found = files.get(links.get(&path).unwrap_or(&path));
            found.ok_or_else(|| io::Error::other(format!("{} is missing", path.display())))
        };
        let (index, offset) = find(Path::new("manifest.json"))?;
        let mut json = vec![0; index.size_bytes.min(INDEX_MAX_BYTES) as usize];
        file.read_exact_at(&mut json, *offset)?;
        let [index] = serde_json::from_slice::<[Index; 1]>(&json)?;
        let layers = index.layers.iter().flatten().map(|path| Ok(find(path)?.0.clone())).collect::<io::Result<_>>()?;
        let manifest = ImageManifest { config: find(&index.config)?.0.clone(), layers };
        let offsets = files.into_values().map(|(blob, offset)| (blob.digest, offset)).collect();
        Ok(Archive { file, manifest, offsets })
    }
}

fn normalised(path: &Path) -> PathBuf {
    path.components().fold(PathBuf::new(), |mut path, component| {
        match component {
            Component::Normal(name) => path.push(name),
            Component::ParentDir => drop(path.pop()),
            _ => {}
        }
        path
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn saved(index: &str) -> io::Result<Archive> {
        let mut builder = tar::Builder::new(tempfile::tempfile()?);
        for (path, content) in [("a/layer.tar", "base"), ("blobs/sha256/1", "{}"), ("manifest.json", index)] {
            let mut header = tar::Header::new_gnu();
            header.set_size(content.len() as u64);
            builder.append_data(&mut header, path, content.as_bytes())?;
        }
        let mut link = tar::Header::new_gnu();
        link.set_entry_type(tar::EntryType::Symlink);
        link.set_size(0);
        builder.append_link(&mut link, "b/layer.tar", "../a/layer.tar")?;
        Archive::read(builder.into_inner()?)
    }

    #[test]
    fn layers_are_found_by_path_and_through_links() {
        let archive = saved(r#"[{"Config":"blobs/sha256/1","Layers":["a/layer.tar","b/layer.tar"]}]"#).unwrap();
        let base = ImageBlob { digest: format!("sha256:{}", hex::encode(Sha256::digest("base"))), size_bytes: 4 };
        assert_eq!((archive.manifest.config.size_bytes, &archive.manifest.layers), (2, &vec![base.clone(); 2]));
        let mut content = [0; 4];
        archive.file.read_exact_at(&mut content, archive.offsets[&base.digest]).unwrap();
        assert_eq!(&content, b"base");
    }

    #[test]
    fn a_missing_layer_is_an_error() {
        let error = saved(r#"[{"Config":"blobs/sha256/1","Layers":["c/layer.tar"]}]"#).err().unwrap();
        assert_eq!(error.to_string(), "c/layer.tar is missing");
    }
}
