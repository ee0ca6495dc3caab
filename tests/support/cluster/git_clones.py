"""Git commands for a cluster's folder."""

import subprocess


def git(folder, *words):
    options = ("user.name=Operator", "user.email=operator@example.com", "commit.gpgSign=false")
    command = ["git", "-C", folder, *(word for it in options for word in ("-c", it)), *words]
    done = subprocess.run(command, capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stderr
    return done.stdout.strip()


def commit_all(folder, subject="Add the cluster"):
    """Return the new commit's hash."""
    git(folder, "add", "-A")
    git(folder, "commit", "-m", subject)
    return git(folder, "rev-parse", "HEAD")
