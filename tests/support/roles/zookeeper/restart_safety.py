"""Status answers of ZooKeeper servers, for several test files."""

LEADER_ANSWER = """\
Zookeeper version: 3.8.6-6df26081269769c160c8c3a24929c60c91cd19c3, built on 2026-01-28 20:28 UTC
Zxid: 0x200000087
Mode: leader
zk_server_state\tleader
zk_peer_state\tleading - broadcast
zk_synced_followers\t2
zk_pending_syncs\t0
zk_quorum_size\t3
"""
FOLLOWER_ANSWER = """\
Zxid: 0x0
Mode: follower
zk_server_state\tfollower
zk_peer_state\tfollowing - broadcast
zk_quorum_size\t3
"""
