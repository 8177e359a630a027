//! Heartbeats: only whole ones of the own pool count.

use ev_types::ids::{MemberId, PoolId};
use ev_wire::heartbeat::{Beat, HEARTBEAT_BYTES, Heartbeat, HeartbeatError, HeartbeatKey};
use uuid::Uuid;

fn heartbeat() -> Heartbeat {
    Heartbeat {
        pool: PoolId(Uuid::from_u128(5)),
        host: MemberId(2),
        path: 1,
        beat: Beat { run: 77, sequence: 1_000 },
        received: Some(Beat { run: 78, sequence: 9 }),
    }
}

#[test]
fn it_is_read_by_the_same_key_only() {
    let key = HeartbeatKey::derive(b"secret of the pool");
    let datagram = heartbeat().encode(&key);
    assert_eq!(Heartbeat::decode(&datagram, &key), Ok(heartbeat()));
    let other = HeartbeatKey::derive(b"secret of another");
    assert_eq!(Heartbeat::decode(&datagram, &other), Err(HeartbeatError::Forged));
}

#[test]
fn every_changed_byte_and_every_other_length_is_refused() {
    let key = HeartbeatKey::derive(b"secret of the pool");
    let datagram = heartbeat().encode(&key);
    for place in 0..HEARTBEAT_BYTES {
        let mut changed = datagram;
        changed[place] ^= 1;
        assert!(Heartbeat::decode(&changed, &key).is_err(), "byte {place}");
    }
    for length in 0..HEARTBEAT_BYTES {
        assert!(Heartbeat::decode(&datagram[..length], &key).is_err(), "{length} bytes");
    }
    let mut newer = datagram;
    newer[5] = 2;
    assert_eq!(Heartbeat::decode(&newer, &key), Err(HeartbeatError::Version { theirs: 2 }));
}

#[test]
fn a_longer_heartbeat_of_a_later_release_is_read() {
    let secret = b"secret of the pool";
    let key = HeartbeatKey::derive(secret);
    let datagram = heartbeat().encode(&key);
    let mut longer = [&datagram[..64], &[7; 20]].concat();
    let mac = blake3::keyed_hash(&blake3::derive_key("evenkeel 2026 heartbeat key v1", secret), &longer);
    longer.extend(mac.as_bytes());
    assert_eq!(Heartbeat::decode(&longer, &key), Ok(heartbeat()));
    longer[50] ^= 1;
    assert_eq!(Heartbeat::decode(&longer, &key), Err(HeartbeatError::Forged));
}

#[test]
fn a_heartbeat_of_an_older_program_is_read() {
    let secret = b"secret of the pool";
    let key = HeartbeatKey::derive(secret);
    let mut older = heartbeat().encode(&key)[..48].to_vec();
    older.extend(blake3::keyed_hash(&blake3::derive_key("evenkeel 2026 heartbeat key v1", secret), &older).as_bytes());
    assert_eq!(Heartbeat::decode(&older, &key), Ok(Heartbeat { received: None, ..heartbeat() }));
}
