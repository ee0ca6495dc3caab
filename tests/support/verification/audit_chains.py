"""Verifies the hash chains of audit logs on this machine, as `strongbox audit check` does."""

from functools import partial

from strongbox.roles.audit.host.log_pages import read_log_page
from strongbox.roles.audit.remote_chain import merge_chain_reports, verify_paged_chain


def verify_folder_hash_chains(folders, checkpoints=None):
    return merge_chain_reports(
        [verify_paged_chain(partial(read_log_page, it, 0), it, checkpoints or {}) for it in folders]
    )
