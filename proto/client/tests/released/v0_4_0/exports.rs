// Generated for a release. Never edit it: see ../main.rs.


use streambus_client::blocking::NodeDisk as _;
use streambus_client::blocking::ReplicaWeight as _;
use streambus_client::blocking::GroupPosition as _;
use streambus_client::blocking::GroupPositions as _;
use streambus_client::blocking::TierState as _;
use streambus_client::blocking::TierStatus as _;
use streambus_client::blocking::TierStatuses as _;
