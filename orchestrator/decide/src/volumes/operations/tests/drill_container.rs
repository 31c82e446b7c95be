//! The container of a restore drill.

use remuda_api::blob::BlobFile;

use super::*;
use crate::state::Blob;
use crate::volumes::operations::drill_container::{add_secrets, describe};

#[test]
fn a_drill_has_the_container_of_its_service_and_gets_only_its_secrets() {
    let mut state = Fleet::new().state;
    let mut service = crate::state::Service::clone(state.service("s", "db").unwrap());
    for name in ["used", "other"] {
        let mut blob = Blob { name: name.into(), ..Blob::default() };
        blob.sealed = Reversed.encrypt(&blob.id(), name.as_bytes());
        service.spec.secrets.extend((name == "used").then(|| BlobFile { blob: blob.id(), ..BlobFile::default() }));
        state.blobs.insert(blob.id(), Arc::new(blob));
    }
    state.services.insert(service.id, Arc::new(service.clone()));
    let mut drill = describe(&state, &service, 0, 3).unwrap();
    assert_eq!((drill.container.hostname.as_str(), drill.container.image.as_str()), ("s-db-1", "db"));
    assert!(drill.blobs.is_empty());
    add_secrets(&state, &Reversed, &mut drill);
    assert_eq!(drill.blobs.iter().map(|blob| &blob.content[..]).collect::<Vec<_>>(), [b"used"]);
}
