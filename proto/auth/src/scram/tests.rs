use super::*;

fn credential(hash: Hash) -> Credential {
    Credential::of_salted(
        hash,
        &hash.salted(b"pw", b"salt", 4_096),
        b"salt".to_vec(),
        4_096,
    )
}

/// An exchange up to the client's last message.
fn begun(
    hash: Hash,
    user: &str,
    password: &str,
    server_nonce: &str,
) -> (Challenge, ServerProof, String) {
    let (client, first) = ScramClient::begin(hash, user, "cn".to_owned());
    let first = ClientFirst::parse(&first).unwrap();
    let (challenge, sent) = first.challenge(credential(hash), server_nonce);
    let salted = |salt: &[u8], rounds| hash.salted(password.as_bytes(), salt, rounds);
    let (proof, last) = client.prove(&sent, salted).unwrap();
    (challenge, proof, String::from_utf8(last).unwrap())
}

#[test]
fn both_ends_prove_the_password() {
    for (hash, user) in [(Hash::Sha256, "a=2C,=b"), (Hash::Sha512, "ü")] {
        let (challenge, proof, last) = begun(hash, user, "pw", "sn");
        assert_eq!(challenge.user(), user);
        assert_eq!(
            proof.verify(&challenge.verify(last.as_bytes()).unwrap()),
            Ok(())
        );
        assert_eq!(proof.verify(b"v=AAAA"), Err(ScramError::Proof));
        let (challenge, _, last) = begun(hash, user, "pW", "sn");
        assert_eq!(challenge.verify(last.as_bytes()), Err(ScramError::Proof));
        assert!(credential(hash).is_of(b"pw") && !credential(hash).is_of(b"p"));
    }
}

#[test]
fn a_first_message_names_one_user() {
    use ScramError::{Malformed, OtherUser};
    for (message, expected) in [
        ("n,,n=a,r=x", Ok("a")),
        ("y,,n=a,r=x,other=1", Ok("a")),
        ("n,a=a=2Cb,n=a=2Cb,r=x", Ok("a,b")),
        ("n,,n=a=b,r=x", Ok("a=b")),
        ("n,a=admin,n=a,r=x", Err(OtherUser)),
        ("p=tls-unique,,n=a,r=x", Err(Malformed)),
        ("n,,m=1,n=a,r=x", Err(Malformed)),
        ("n,,n=,r=x", Err(Malformed)),
        ("n,,n=a", Err(Malformed)),
        ("", Err(Malformed)),
    ] {
        let user = ClientFirst::parse(message.as_bytes()).map(|first| first.user);
        assert_eq!(user, expected.map(str::to_owned), "{message}");
    }
}

#[test]
fn only_two_forms_of_the_nonce_are_accepted() {
    // Each message has a proof that is right for its own bytes.
    let hash = Hash::Sha256;
    let (challenge, ..) = begun(hash, "a", "pw", "sn");
    let client_key = hash.sign(&hash.salted(b"pw", b"salt", 4_096), b"Client Key");
    for (nonce, is_right) in [
        ("cnsn", true),
        ("cncnsn", true),
        ("xcnsn", false),
        ("cnsnx", false),
        ("sn", false),
    ] {
        let signed = format!("c=biws,r={nonce}");
        let all = format!("n=a,r=cn,{},{signed}", challenge.sent);
        let proof = xor(
            &client_key,
            &hash.sign(&hash.digest(&client_key), all.as_bytes()),
        );
        let last = |proof: &[u8]| format!("{signed},p={}", BASE64.encode(proof)).into_bytes();
        let expected = (!is_right).then_some(ScramError::Nonce);
        assert_eq!(challenge.verify(&last(&proof)).err(), expected, "{nonce}");
        for wrong_length in [&proof[..31], &[&proof[..], &[0]].concat()] {
            assert!(challenge.verify(&last(wrong_length)).is_err());
        }
    }
    let (_, _, replayed) = begun(hash, "a", "pw", "earlier");
    assert_eq!(
        challenge.verify(replayed.as_bytes()),
        Err(ScramError::Nonce)
    );
}

#[test]
fn a_client_refuses_a_cheap_hash() {
    let (client, _) = ScramClient::begin(Hash::Sha256, "a", "cn".to_owned());
    let proved = client.prove(b"r=cnsn,s=AAAA,i=1", |_, _| unreachable!());
    assert_eq!(proved.err(), Some(ScramError::Iterations));
}

#[test]
fn no_changed_message_logs_in() {
    let (challenge, _, last) = begun(Hash::Sha512, "a", "pw", "sn");
    let mut dice = fastrand::Rng::with_seed(1);
    for round in 0..20_000 {
        let mut bytes = last.clone().into_bytes();
        let place = dice.usize(..bytes.len());
        let byte = dice.u8(..);
        match dice.u8(..3) {
            0 => bytes.insert(place, byte),
            1 => bytes.truncate(place),
            _ => bytes[place] ^= byte | 1,
        }
        assert!(challenge.verify(&bytes).is_err(), "round {round}");
        assert!(ClientFirst::parse(&bytes).is_err(), "round {round}");
    }
}

#[test]
fn any_bytes_in_an_exchange_prove_nothing() {
    let hash = Hash::Sha256;
    let (challenge, proof, last) = begun(hash, "a,b", "pw", "sn");
    let stored = credential(hash);
    let welcome = challenge.verify(last.as_bytes()).unwrap();
    let samples = [
        &b"n,a=a=2Cb,n=a=2Cb,r=cn,x=1"[..],
        b"r=cnsn,s=c2FsdA==,i=4096",
        last.as_bytes(),
        &welcome,
    ];
    streambus_shards::sim::explored(&samples, |bytes| {
        let first = ClientFirst::parse(bytes).map(|first| {
            assert!(!first.user.is_empty());
            assert!(
                first
                    .challenge(stored.clone(), "other")
                    .0
                    .verify(last.as_bytes())
                    .is_err()
            );
        });
        let proven = ScramClient::begin(hash, "a", "cn".to_owned())
            .0
            .prove(bytes, |_, rounds| {
                assert!(rounds >= *ITERATIONS.start());
                vec![0; hash.bytes()]
            });
        let verified = challenge.verify(bytes);
        assert_eq!(verified.is_ok(), bytes == last.as_bytes());
        assert!(proof.verify(bytes).is_err() || bytes.starts_with(&welcome));
        format!("{:?}", [first.err(), proven.err(), verified.err()])
    });
}
