"""Configures hosts as a company's security baseline does: ``python -m lab up --corporate``.

It has the settings of the CIS benchmark for Debian that can affect a deploy, sudo's I/O logging, a
login that prints text, and a German locale. Only the account that deploys connect as is affected.
The lab's own commands and the tests use `lab.state.ADMIN`, which is exempt, so that they neither
see the noise nor add to the recordings.
"""

from __future__ import annotations

from lab.state import ADMIN, USER

RECORDINGS = "/var/log/sudo-io"

_SUDOERS = f"""\
Defaults use_pty, log_input, log_output, logfile=/var/log/sudo.log, umask=0077
Defaults:{ADMIN} !use_pty, !log_input, !log_output, !logfile, umask=0022
{ADMIN} ALL=(ALL) NOPASSWD: ALL
"""
# sshd uses the first value that it reads, so this file sorts before the image's.
_SSHD = f"""\
Banner /etc/issue.net
Ciphers -3des-cbc,aes128-cbc,aes192-cbc,aes256-cbc,chacha20-poly1305@openssh.com
MACs -hmac-md5*,hmac-sha1-96*,umac-64*,umac-128-etm@openssh.com
ClientAliveInterval 15
ClientAliveCountMax 3
DisableForwarding yes
LoginGraceTime 60
LogLevel VERBOSE
MaxAuthTries 4
MaxSessions 10
MaxStartups 10:30:60
PermitUserEnvironment no
Match User {ADMIN}
  AuthorizedKeysFile /etc/ssh/{ADMIN}.pub
  MaxSessions 50
  SetEnv LANG=C.UTF-8
"""
_PROFILE = f"""\
if [ "$USER" = {USER} ]; then
  umask 077
  readonly TMOUT=900; export TMOUT
  echo 'Hinweis: Diese Sitzung wird aufgezeichnet.' >&2
  printf 'Willkommen!\\n\\033[1mNur für befugte Personen.\\033[0m'
fi
"""
# In a container only the net.* settings apply, as the rest of /proc/sys is read-only there.
_SYSCTLS = """\
fs.protected_hardlinks = 1
fs.protected_symlinks = 1
fs.suid_dumpable = 0
kernel.dmesg_restrict = 1
kernel.kptr_restrict = 2
kernel.randomize_va_space = 2
kernel.yama.ptrace_scope = 1
net.ipv4.conf.all.accept_redirects = 0
net.ipv4.conf.all.accept_source_route = 0
net.ipv4.conf.all.rp_filter = 1
net.ipv4.conf.all.send_redirects = 0
net.ipv4.icmp_echo_ignore_broadcasts = 1
net.ipv4.ip_forward = 0
net.ipv4.tcp_syncookies = 1
"""
# Bind mounts leave the files on the root disk, where tests search for secrets.
_MOUNTS = """\
[Unit]
Description=Mount temporary directories with noexec, nosuid and nodev
DefaultDependencies=no
After=local-fs.target
Before=sysinit.target

[Service]
Type=oneshot
RemainAfterExit=yes
ExecStart=sh -ec 'for it in /tmp /var/tmp /dev/shm; do \\
  mountpoint -q $$it || mount --bind $$it $$it; \\
  mount -o remount,bind,noexec,nosuid,nodev $$it; done'
"""


def files(public_key: str) -> dict[str, str]:
    """Return the content of each file by its path below the root. All are root's, with mode 644."""
    return {
        "etc/sudoers.d/corporate": _SUDOERS,
        "etc/ssh/sshd_config.d/corporate.conf": _SSHD,
        f"etc/ssh/{ADMIN}.pub": public_key,
        "etc/issue.net": "Authorized users only. All activity is monitored and reported.\n",
        "etc/profile.d/corporate.sh": _PROFILE,
        # bash reads this for a command over SSH too; a login shell has read the profile already.
        f"home/{USER}/.bashrc": "shopt -q login_shell || . /etc/profile.d/corporate.sh\n",
        "etc/default/locale": "LANG=de_DE.UTF-8\n",
        "etc/security/limits.d/corporate.conf": "* hard core 0\n",
        "etc/sysctl.d/60-corporate.conf": _SYSCTLS,
        "etc/systemd/system/corporate-mounts.service": _MOUNTS,
        "etc/systemd/system/sysinit.target.d/corporate.conf": (
            "[Unit]\nRequires=corporate-mounts.service\n"
        ),
    }
