"""Tests `lictor.exe` under Wine, as users run it. `tests/platforms/run` starts this file in its own namespaces."""

import json
import os
import re
import signal
import socket
import unittest
from pathlib import Path

from wine import LIMIT_SECONDS, PROGRAM, Case, boot, http, ports, processes, run, until

LINUX_PROGRAM = os.environ["LINUX_PROGRAM"]
README = Path(__file__).parents[2] / "README.md"
REGISTER = "/v1/agent/service/register"
setUpModule = boot


def check_result(name, token=""):
    def result():
        check = json.loads(http("/v1/agent/checks", token=token))[name]
        return check["Output"] and (check["Status"], check["Output"].strip())

    return until(f"the check {name} has run", result)


class Crates(unittest.TestCase):
    def test_sys(self):
        output = run("wine", os.environ["SYS_TESTS"])
        self.assertRegex(output, r"test durable_files::.* ok")
        # Wine prints the event log.
        self.assertRegex(output, "ReportEventW.*the reason of a failure")


class OneHost(Case):
    def test_demo(self):
        self.assertIn("All servers are killed", self.lictor("demo"))
        self.assertEqual(processes("lictor-demo-"), [])

    def test_readme(self):
        shown, hidden = re.search(r"## Run\n.*?```sh\n(.*?)```\n<!-- sh\n(.*?)-->", README.read_text(), re.DOTALL).groups()
        output = run("bash", "-ec", f"lictor() {{ wine '{PROGRAM}' \"$@\"; }}\n{shown}{hidden}wait $!")
        self.assertRegex(output, r'"Port": ?8080')

    def test_web_ui_and_ctrl_c(self):
        agent = self.dev_agent("-pid-file=pid")
        page = http("/ui/")
        for file in re.findall(r'(?:src|href)="([^"]+\.(?:js|css))', page) or [None]:
            self.assertNotEqual(http(f"/ui/{file.removeprefix('/ui/')}"), page)

        agent.send_signal(signal.SIGINT)
        self.assertEqual(agent.wait(LIMIT_SECONDS), 0)
        self.assertFalse((self.files / "pid").exists())
        self.assertNotIn("not for production on this system", agent.log.read_text())

    def test_oversized_datagrams(self):
        agent = self.dev_agent("-client=::")
        with socket.socket(type=socket.SOCK_DGRAM) as sender:
            for port in (8600, 8301):
                sender.sendto(bytes(60_000), ("127.0.0.1", port))
        self.assertEqual([ports("consul"), ports("consul", "+tcp"), ports("consul", server="::1")], [[8300]] * 3)
        self.assertNotIn("cannot receive", agent.log.read_text())

    def test_checks(self):
        self.dev_agent("-enable-script-checks")
        (self.files / "check it.bat").write_bytes(b"@echo got %1\r\n@exit /b 1\r\n")
        for name, definition, status, output in [
            ("batch", {"Args": [rf"{self.folder}\check it.bat", "a b"]}, "warning", 'got "a b"'),
            ("line", {"Args": ["cmd", "/C", f'"{PROGRAM}" version && echo "done"']}, "passing", '"done"'),
            ("missing", {"Args": ["no-such-program"]}, "critical", "not found"),
            ("wildcard", {"TCP": "0.0.0.0:8500"}, "passing", "Success"),
            ("closed", {"TCP": "127.0.0.1:9"}, "critical", "refused"),
            ("http", {"HTTP": "http://localhost:8500/v1/status/leader"}, "passing", "200 OK"),
            ("udp", {"UDP": "127.0.0.1:8600"}, "passing", "Success"),
        ]:
            with self.subTest(name):
                http("/v1/agent/check/register", {"Name": name, "Interval": "1s", "Timeout": "30s", **definition})
                result = check_result(name)
                self.assertEqual((result[0], output in result[1]), (status, True), result)

    def test_timeout_of_a_script(self):
        self.dev_agent("-enable-script-checks")
        (self.files / "hang.bat").write_text(f'@"{PROGRAM}" hello --name=grandchild\r\n')
        check = {"Name": "hang", "Args": [rf"{self.folder}\hang.bat"], "Interval": "10s", "Timeout": "5s"}
        http("/v1/agent/check/register", check)

        started = until("the script has started a program", lambda: processes("--name=grandchild"))
        self.assertIn("Timed out", check_result("hang")[1])
        until("that program has ended", lambda: not set(started) & set(processes("--name=grandchild")))

    def test_commands(self):
        self.dev_agent()
        (self.files / "web.json").write_text('{"service": {"name": "web", "port": 80}}\r\n', encoding="utf-16")
        snapshot = rf"{self.folder}\saved.snap"
        for arguments, expected in [
            (["members"], "alive"),
            (["info"], "windows"),
            (["services", "register", "web.json"], "web"),
            (["status"], "web"),
            (["why", "web"], "web"),
            (["kv", "put", "a/é", "b c"], "Success"),
            (["snapshot", "save", snapshot], "Saved"),
            (["snapshot", "save", snapshot], "Saved"),
            (["kv", "delete", "a/é"], "Success"),
            (["snapshot", "restore", snapshot], "Restored"),
            (["kv", "get", "a/é"], "b c"),
            (["lock", "locks/a", 'echo "held=%CONSUL_LOCK_HELD%"'], '"held=true"'),
            (["watch", "-type=services"], "web"),
            (["tls", "ca", "create"], "Saved"),
            (["tls", "cert", "create", "-server"], "Saved"),
            (["debug", "-duration=10s", "-interval=5s", "-output=bundle"], "bundle.tar.gz"),
            (["reload"], "reload"),
        ]:
            with self.subTest(arguments):
                self.assertIn(expected, self.lictor(*arguments))
        self.assert_private(*(self.files / name for name in ("saved.snap", "bundle.tar.gz", "consul-agent-ca-key.pem")))
        self.assertRaises(AssertionError, self.assert_private, self.files / "consul-agent-ca.pem")

    def test_refused_settings(self):
        for setting, expected in [
            ('addresses { http = "unix:///run/lictor.sock" }', "addresses.http: needs a unix socket"),
            ("enable_syslog = true", "use log_file instead"),
            ("docker { enabled = true }", "set DOCKER_HOST"),
            (r'data_dir = "C:\temp"', "for a backslash"),
            (r'data_dir = "C:\Lictor"', "for a backslash"),
        ]:
            with self.subTest(setting):
                (self.files / "agent.hcl").write_text(setting)
                self.assertIn(expected, self.lictor("agent", "-bind=127.0.0.1", "-config-file=agent.hcl", code=1))

    def test_server(self):
        self.assertIn(r"'.\cluster\admin.ps1'", self.lictor("init", "-servers=127.0.0.2", "-out=cluster"))
        admin = os.environ | dict(re.findall(r"\$env:(\w+) = '(.*)'", (self.files / "cluster/admin.ps1").read_text()))
        flags = [r"-config-dir=.\cluster\127.0.0.2", rf"-data-dir={self.folder}\data"]

        server = self.agent(*flags)
        until("a write succeeds", lambda: self.lictor("kv", "put", "a", "kept", env=admin))
        self.assertIn("not for production on this system", server.log.read_text())
        self.assertNotIn("readable by other users", server.log.read_text())
        server.kill()
        server.wait()

        self.agent(*flags)
        self.assertEqual(until("a read succeeds", lambda: self.lictor("kv", "get", "a", env=admin)), "kept\n")
        self.assert_private(*self.files.glob("data/**/*"), *self.files.glob("cluster/**/*"))


class Service(Case):
    def create(self, name, flags):
        run("wine", "sc", "create", name, "binPath=", f'"{PROGRAM}" agent {flags}')
        self.addCleanup(run, "wine", "sc", "stop", name, code=None)
        run("wine", "sc", "start", name, code=None)

    def wait_until_stopped(self, name):
        until("the service has stopped", lambda: "STOPPED" in run("wine", "sc", "query", name))

    def start_servers(self):
        """Starts servers on Linux, and returns the management token."""
        addresses = ["127.0.0.2", "127.0.0.3", "127.0.0.4"]
        run(LINUX_PROGRAM, "init", f"-servers={','.join(addresses)}", "-out=cluster", cwd=self.files)
        self.commands = [[LINUX_PROGRAM, "agent", f"-config-dir=cluster/{address}", f"-data-dir={address}"] for address in addresses]
        self.servers = [self.start(*command) for command in self.commands]
        return re.search("TOKEN=(.*)", (self.files / "cluster/admin.env").read_text())[1]

    def admin(self, *arguments):
        return run("sh", "-c", '. cluster/admin.env && "$@"', "sh", LINUX_PROGRAM, *arguments, cwd=self.files)

    def kill_and_start(self, name, flags):
        """The service gets a new name, because Wine 8 takes a killed one for running."""
        # While the sidecar starts a script, its fork has the same command line.
        [sidecar] = until("the sidecar is alone", lambda: len(found := processes("-node=desk")) == 1 and found)
        os.kill(sidecar, signal.SIGKILL)
        until("the process has ended", lambda: not processes("-node=desk"))
        # Wine's server has copies of its sockets and locks, and closes them later.
        until("its ports are free", lambda: not run("ss", "-Htuln", "src", "127.0.0.1:8301"))
        self.create(name, flags)

    def test_failed_start(self):
        self.enterContext(socket.create_server(("127.0.0.1", 8301)))
        self.create("broken", rf'-dev -log-file="{self.folder}\agent.log"')
        self.wait_for("the port is in use", self.files / "agent.log")
        self.wait_until_stopped("broken")
        self.assertRegex(run("wine", "sc", "query", "broken"), r"SERVICE_EXIT_CODE +: 1 ")

    def test_invited_sidecar(self):
        token = self.start_servers()
        invitation = until("the servers invite", lambda: self.admin("invite")).strip()
        self.start("python3", "-m", "http.server", "--bind=127.0.0.1", "8080")

        # One file is as Windows PowerShell writes it, and one as Notepad does.
        config = self.files / "config"
        config.mkdir()
        (config / "invitation.hcl").write_text(f'auto_config {{ invitation = "{invitation}" }}\r\n', encoding="utf-16")
        settings = {
            "data_dir": rf"{self.folder}\data",
            "log_file": f"{self.folder}\\",
            "enable_local_script_checks": True,
            "service_proxy": {"forward": {"127.0.0.1:8081": "web"}},
            "checks": [
                {"name": "script", "args": ["cmd", "/C", "echo fine"], "interval": "2s"},
                {"name": "devices", "os_service": "PlugPlay", "interval": "2s"},
            ],
        }
        (config / "agent.json").write_text(json.dumps(settings, ensure_ascii=False, indent=2), encoding="utf-8-sig", newline="\r\n")
        # For any other address, Wine takes the UDP port on all addresses, including those of the servers.
        flags = rf'-node=desk -bind=127.0.0.1 -config-dir="{self.folder}\config"'
        self.create("first", flags)
        self.wait_for("agent running", self.files / "consul.log")

        http(REGISTER, {"Name": "web", "Port": 8080, "Check": {"TCP": "127.0.0.1:8080", "Interval": "1s"}}, token)
        self.assertEqual(check_result("script", token), ("passing", "fine"))
        self.assertEqual(check_result("devices", token), ("passing", "PlugPlay is active"))
        until("a server finds the service", lambda: ports("web", server="127.0.0.2") == [8080])

        def answers():
            is_registered = "web" in json.loads(http("/v1/agent/services", token=token))
            return is_registered and ports("web") == [8080] and "consul.log" in http("/", address="127.0.0.1:8081")

        until("the sidecar answers", answers)
        self.kill_and_start("second", flags)
        until("it answers after it was killed", answers)

        until("the sidecar has stored its copy", (self.files / "data/last-good.state").exists)
        for server in self.servers:
            server.kill()
            server.wait()
        self.assertTrue(answers())
        self.kill_and_start("third", flags)
        until("it answers after a start without servers", lambda: ports("web") == [8080])
        self.assert_private(*self.files.glob("data/**/*"))

        for command in self.commands:
            self.start(*command)
        until("the sidecar takes a registration", lambda: http(REGISTER, {"Name": "later", "Port": 1}, token) == "")
        until("the servers have it", lambda: ports("later", server="127.0.0.2") == [1])
        run("wine", "sc", "stop", "third")
        self.wait_until_stopped("third")
        self.assertRegex(run("wine", "sc", "query", "third"), r"WIN32_EXIT_CODE +: 0 ")
        until("it has left", lambda: re.search("desk .* left", self.admin("members")))


if __name__ == "__main__":
    unittest.main()
