//! Tests which commands a leader takes, by its own disk and those of its followers.

use super::*;

const FLOOR_MIB: u64 = 16;

fn room(free_mib: u64) -> Room {
    Room { free: free_mib << 20, spare: free_mib << 20, floor: FLOOR_MIB << 20, history: HistoryPressure::None }
}

/// A follower without a number is silent.
fn leader(own_mib: u64, followers: &[Option<u64>]) -> DiskRoom {
    let leader = DiskRoom::default();
    leader.record(Some((Disk::default(), room(own_mib))), 0..followers.len() as u64);
    for (id, free_mib) in (0..).zip(followers) {
        if let Some(free_mib) = free_mib {
            leader.note_report(id, Some(room(*free_mib)));
        }
    }
    leader
}

async fn takes(leader: &DiskRoom, need: Need) -> bool {
    leader.wait(need, Instant::now(), Duration::ZERO).await.is_ok()
}

#[tokio::test]
async fn a_leader_refuses_more_as_its_disk_fills() {
    for (free_mib, most) in [(17, Need::Much), (16, Need::Little), (8, Need::Change), (4, Need::Deletion)] {
        for need in [Need::Much, Need::Little, Need::Change, Need::Deletion] {
            assert_eq!(takes(&leader(free_mib, &[]), need).await, need <= most, "{free_mib} MiB, {need:?}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn keys_need_room_at_a_majority() {
    let [full, free] = [Some(10), Some(100)];
    for (followers, expected) in [
        (&[full][..], false),
        (&[full, free], true),
        (&[full, full], false),
        (&[full, None], false),
        (&[free, None], true),
        (&[full, full, free], false),
        (&[full, free, full, free], true),
    ] {
        let leader = leader(100, followers);
        assert_eq!(takes(&leader, Need::Much).await, expected, "{followers:?}");
        assert!(takes(&leader, Need::Little).await);
    }

    let leader = leader(100, &[free, full]);
    sleep(REPORT_LIFETIME).await;
    leader.note_report(1, Some(room(10)));
    assert!(!takes(&leader, Need::Much).await, "the follower with room has fallen silent");
}

#[tokio::test]
async fn a_successor_needs_a_majority_without_the_leader() {
    let [full, free] = [Some(10), Some(100)];
    for (followers, expected) in [
        (&[][..], None),
        (&[free, free], Some(0)),
        (&[full, free], None),
        (&[None, free], None),
        (&[full, free, free, free], Some(1)),
    ] {
        assert_eq!(leader(10, followers).successor_with_room(), expected, "{followers:?}");
    }
}

#[tokio::test]
async fn commands_count_until_the_next_report() {
    let leader = leader(100, &[Some(20), Some(20)]);
    leader.take(1 << 10);
    assert!(leader.is_tight() && !takes(&leader, Need::Much).await);
    leader.note_report(0, Some(room(19)));
    assert!(takes(&leader, Need::Much).await);
}
