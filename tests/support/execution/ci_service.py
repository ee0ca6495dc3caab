"""A substitute for GitHub and GitLab: serves a private repository, and runs its pipelines' jobs.

A job runs the commands of the pipeline file in a fresh clone, with only the variables that the
service would give it. Triggers, approvals and artifacts are not simulated, except for GitLab's
variables from an earlier job.
"""

import base64
import http.server
import os
import re
import signal
import subprocess
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from functools import partial
from string import Template
from tempfile import mkdtemp

import yaml

from lab import network
from strongbox.workflows.new.pipelines import PIPELINES
from tests.support.execution.speed import HANGS_S

TOKEN = "CANARY-push-token"
_JOB_TOKEN = "job-token"
_EXPRESSION = re.compile(r"\$\{\{ \w+\.(\w+)(?: \|\| '(\w+)')? }}")


def git(folder, *words):
    identity = ("-c", "user.name=Operator", "-c", "user.email=operator@example.com")
    return subprocess.check_output(["git", "-C", folder, *identity, *words], text=True)


class _Handler(http.server.SimpleHTTPRequestHandler):
    """Serves origin.git to the holder of the token, and other files to anyone."""

    def do_GET(self):
        if self.path.startswith("/origin.git/"):
            return self.do_POST()
        return super().do_GET()

    def do_POST(self):
        given = base64.b64decode(self.headers.get("Authorization", "").removeprefix("Basic "))
        password = given.partition(b":")[2].decode()
        if password == _JOB_TOKEN and "git-receive-pack" in self.path:
            self.wfile.write(b"HTTP/1.0 403 Forbidden\r\n\r\n")
            return
        if password not in (TOKEN, _JOB_TOKEN):
            self.wfile.write(b"HTTP/1.0 401 Unauthorized\r\nWWW-Authenticate: Basic\r\n\r\n")
            return
        path, _, query = self.path.partition("?")
        request = {
            "GIT_PROJECT_ROOT": self.directory, "GIT_HTTP_EXPORT_ALL": "1", "REMOTE_USER": "ci",
            "PATH_INFO": path, "QUERY_STRING": query, "REQUEST_METHOD": self.command,
            "CONTENT_TYPE": self.headers.get("Content-Type", ""),
            "HTTP_CONTENT_ENCODING": self.headers.get("Content-Encoding", ""),
        }  # fmt: skip
        body = self.rfile.read(int(self.headers.get("Content-Length", 0)))
        reply = subprocess.check_output(["git", "http-backend"], input=body, env=request)
        self.wfile.write(b"HTTP/1.0 200 OK\r\n" + reply)

    def log_message(self, *_):
        pass


@contextmanager
def serve(lab, folder):
    """Yield the URL of the folder, on the loopback address of the lab's network, if any."""
    with ThreadPoolExecutor(1, initializer=network.enter if lab else None, initargs=(lab,)) as pool:
        handler = partial(_Handler, directory=folder)
        with pool.submit(http.server.HTTPServer, ("127.0.0.1", 0), handler).result() as server:
            pool.submit(server.serve_forever, 0.05)
            try:
                yield f"http://127.0.0.1:{server.server_port}"
            finally:
                server.shutdown()


class CiService:
    """:param environments: the variables of each environment, as docs/ci.md lists them."""

    def __init__(self, lab, root, url, environments):
        self.lab, self.root, self.url, self.environments = lab, root, url, environments
        #: Variables of the runner itself.
        self.runner = {"PATH": os.environ["PATH"]}
        #: The repository's variables. GitHub gives a job only those that the workflow names.
        self.variables = {"STRONGBOX_INSTALLED": "1"}
        #: Where GitLab's runner puts the job's token, which only reads: insteadOf, helper or url.
        self.job_token_in = "insteadOf"
        self.clone, self._after_failure = None, []
        self._dotenv_by_job = {}

    def run(self, service, name, status=0, **inputs):
        """Run one job, assert its exit status, and return its output."""
        return self.finish(self.start(service, name, **inputs), status)

    def start(self, service, name, **inputs):
        """Start a job's script, in a process group of its own.

        :param inputs: what the user enters: GitHub's inputs, or GitLab's pipeline variables.
        """
        home = self.root / mkdtemp(prefix=f"{name}-", dir=self.root)
        self.clone = home / "payments"
        git(home, "clone", "-q", "--depth=1", (self.root / "origin.git").as_uri(), self.clone)
        git(self.clone, "remote", "set-url", "origin", f"{self.url}/origin.git")
        branch = git(self.clone, "branch", "--show-current").strip()
        pipeline = yaml.safe_load((self.clone / PIPELINES[service]).read_text())
        prepare = self._prepare_github if service == "github" else self._prepare_gitlab
        scripts, reaches_hosts = prepare(pipeline, name, branch, inputs)
        enter = network.inside_with_names(self.lab) if reaches_hosts and self.lab else []
        # A runner outside the lab keeps this machine's access to the package index.
        machine = {"HOME": str(home)} if reaches_hosts else os.environ

        def launch(script, variables):
            (home / "script").write_text(f"{script}\n")
            return subprocess.Popen(
                [*enter, "env", "--default-signal", "bash", "-e", home / "script"], cwd=self.clone,
                env={**machine, **self.runner, **variables}, text=True, start_new_session=True,
                stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=subprocess.STDOUT,
            )  # fmt: skip

        self._after_failure = [partial(launch, *script) for script in scripts[1:]]
        print(f"--> {service} {name}")
        return launch(*scripts[0])

    def finish(self, process, status=0):
        """Wait for a script, assert its exit status, and return its output."""
        try:
            output = process.communicate(timeout=HANGS_S)[0]
        finally:
            if process.poll() is None:
                os.killpg(process.pid, signal.SIGKILL)
        print(output[-3000:])
        assert process.returncode == status, output[-6000:]
        for key, value in self.environments["kafka-deploy"].items():
            assert key == "ARCHIVE_URL" or max(value.splitlines(), key=len) not in output
        return output

    def clean_up(self, status=0):
        """Run what the last job has for a failure or a cancellation."""
        (launch,) = self._after_failure
        return self.finish(launch(), status)

    def _prepare_github(self, pipeline, name, branch, inputs):
        job = pipeline["jobs"][name]
        values = {"ref_name": branch, "commit": git(self.clone, "rev-parse", "HEAD")[:7]} | inputs
        values |= self.variables | self.environments.get(job.get("environment"), {})
        expand = partial(_EXPRESSION.sub, lambda found: values.get(found[1]) or found[2] or "")
        scripts = []
        for step in (step for step in job["steps"] if "run" in step):
            variables = pipeline["env"] | step.get("env", {})
            scripts.append((step["run"], {key: expand(it) for key, it in variables.items()}))
        return scripts, "self-hosted" in job["runs-on"]

    def _prepare_gitlab(self, pipeline, name, branch, inputs):
        parents, job = pipeline[name].get("extends", []), {}
        variables = {"CI_DEFAULT_BRANCH": branch, "CI_PROJECT_URL": f"{self.url}/origin"}
        for part in [*([parents] if isinstance(parents, str) else parents), name]:
            job |= pipeline[part]
            for key, value in pipeline[part].get("variables", {}).items():
                variables[key] = Template(value).substitute(variables)
        git(self.clone, "checkout", "-q", "--detach")
        self._configure_git_as_gitlab_runner()
        if dotenv := job.get("artifacts", {}).get("reports", {}).get("dotenv"):
            self._dotenv_by_job[name] = self.clone / dotenv
        for file in filter(None, map(self._dotenv_by_job.get, job.get("dependencies", ()))):
            variables |= dict(line.split("=", 1) for line in file.read_text().splitlines())
        variables |= self.variables
        variables |= self.environments.get(job.get("environment", {}).get("name"), {}) | inputs
        main = [*job.get("before_script", []), *job["script"]]
        scripts = filter(None, (main, job.get("after_script")))
        return [
            ("\n".join(["trap 'exit 1' TERM", *it]), variables) for it in scripts
        ], "tags" in job

    def _configure_git_as_gitlab_runner(self):
        with_token = self.url.replace("//", f"//gitlab-ci-token:{_JOB_TOKEN}@")
        included = self.clone.with_name("runner.conf")
        add = partial(git, self.clone, "config", "--file", included, "--add")
        git(self.clone, "config", "include.path", included)
        git(self.clone, "config", "credential.interactive", "never")
        if self.job_token_in == "insteadOf":  # since 18.6
            for path in ("/origin.git", ""):
                add(f"url.{with_token}{path}.insteadOf", f"{self.url}{path}")
        elif self.job_token_in == "helper":  # with FF_GIT_URLS_WITHOUT_TOKENS
            for helper in ("", f"!echo password={_JOB_TOKEN} #"):
                add(f"credential.{self.url}.helper", helper)
            add(f"credential.{self.url}.username", "gitlab-ci-token")
        else:
            git(self.clone, "remote", "set-url", "origin", f"{with_token}/origin.git")
