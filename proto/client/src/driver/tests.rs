//! The compiler checks here that a service can run each call on any thread. Most tests of the
//! driver are those of the blocking client.

use super::*;

fn is_send(_: impl Future + Send) {}

fn any<T>() -> T {
    unreachable!("it is only compiled")
}

macro_rules! any {
    (_) => {
        any()
    };
}

macro_rules! are_send {
    ($owner:ty: $($call:ident($($argument:tt)*))*) => {
        $(is_send(any::<&mut $owner>().$call($(any!($argument)),*));)*
    };
}

const _: fn() = || {
    is_send(AsyncClient::connect(any(), any(), any()));
    is_send(any::<&mut AsyncClient>().call::<MetadataRequest<'_>>(any(), any()));
    is_send(any::<&mut AsyncConsumer<'_>>().poll(&mut |_, _, _| ()));
    is_send(any::<&mut AsyncGroupConsumer<'_>>().poll(&mut |_, _, _| ()));
    is_send(any::<&mut AsyncShareConsumer<'_>>().poll(&mut |_| None));
    is_send(any::<&mut AsyncShareConsumer<'_>>().heartbeat());
    is_send(any::<AsyncShareConsumer<'_>>().leave());
    is_send(any::<AsyncGroupConsumer<'_>>().leave());
    is_send(any::<&mut AsyncClient>().read_to_end(any(), any(), |_, _| ()));
    are_send! { AsyncClient:
        create_topic(_ _ _) create_topics(_ _) wait_for_topic(_) delete_topics(_) list_topics()
        create_partitions(_ _ _ _) describe_cluster() delete_records(_ _) describe_configs(_ _)
        describe_configs_anywhere(_) alter_configs(_ _ _) describe_log_dirs(_ _ _) feature(_ _)
        add_voter(_) remove_voter(_) describe_group(_)
        delete_group(_) committed_offsets(_) set_committed_offsets(_ _) metadata(_)
        list_offsets(_ _) produce_batch(_ _ _) init_producer_id() describe_quorum()
        move_partitions(_) moving_partitions() elect_leaders(_ _) unregister_broker(_)
        abandon_broker(_) count_last_copies(_)
        describe_transaction(_) open_transactions(_) abort_in_partition(_)
        transactional_producer(_ _ _) wanted_replicas(_) create_acls(_) describe_acls(_)
        delete_acls(_) describe_users() set_password(_ _ _ _) delete_credentials(_ _)
        describe_tiers(_) configured(_)
        client_quotas() alter_client_quotas(_ _ _) tenant_use(_)
        describe_mirrors(_) put_mirror_link(_ _ _ _) delete_mirror_link(_) alter_mirror(_ _ _)
        take_cut(_) raise_floors(_ _) plan_rewind(_ _)
        settle_mirror(_) mirror_append(_ _ _ _) mirror_position(_) describe_health(_)
        node_disks(_ _) move_to_disk(_ _ _) trim_mirror(_ _)
        describe_disks(_) group_positions(_ _) set_group_positions(_ _) fit_epochs(_)
        seek_group(_ _)
        gather_groups() set_group_commits(_ _) gather_transactions(_)
        gather_offsets(_ _) end_offset(_ _) end_offsets(_ _) start_offsets(_) log_range(_ _)
        log_ranges(_ _) log_ranges_at(_ _ _) epoch_ends_at(_ _) fetch_from(_ _ _ _) fetch(_ _ _)
        read_next(_) lookup_key(_ _ _) gather_sizes(_) gather_configs(_ _ _) inherited_configs(_)
        alter_configs_of(_ _ _ _) add_topic(_ _) ensure_topic(_) latest(_)
        describe_topics(_) update_feature(_ _ _) catch_up() check_right(_)
        append_at(_ _ _ _) export_credentials() import_credentials(_ _) describe_tenants(_)
        alter_tenant(_ _ _ _) delete_tenant(_ _ _) cluster_version() mirror_bytes_max()
        share_positions(_) set_share_offsets(_ _) delete_share_offsets(_ _)
        export_share_progress(_) import_share_progress(_ _) describe_configs_of(_ _ _)
    }
    are_send! { AsyncProducer:
        send(_ _ _) append(_ _) offer(_ _) turn_within(_ _) poll() flush()
    }
    are_send! { AsyncTransactionalProducer:
        begin() send(_ _ _) append(_ _) send_offsets(_ _) commit() abort()
    }
    are_send! { AsyncConsumer:
        poll_batches(_) fetch_ahead()
    }
    are_send! { AsyncGroupConsumer:
        commit(_) begin_commit(_)
    }
};

#[test]
fn bootstrap_addresses_are_read_or_refused() {
    // Lists, blanks and IPv6 are understood; what has no port is refused by name.
    let read = |text| addresses(text).unwrap();
    assert_eq!(
        read("a:1, b:2,"),
        [("a".to_owned(), 1), ("b".to_owned(), 2)]
    );
    assert_eq!(read("[::1]:9092"), [("::1".to_owned(), 9092)]);
    for wrong in ["a", ":1", "a:b", "a:70000"] {
        let error = addresses(wrong).unwrap_err().to_string();
        assert!(error.contains(wrong), "{error}");
    }
}
