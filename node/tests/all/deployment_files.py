"""Checks how the systemd unit, the Compose files and the Helm chart supervise and upgrade nodes.

    deployment_files.py [UNITTEST_ARGUMENTS]

`deployment.rs` runs this script. Upgrades are rendered against a mock Kubernetes API server.
"""

import http.server, json, pathlib, sys, threading, unittest

# Tells `deployment.rs` that a Python package is missing.
EXIT_MISSING_PACKAGE = 77

try:
    import helm_python, kubernetes_validate, yaml
except ModuleNotFoundError as missing:
    print(missing, file=sys.stderr)
    sys.exit(EXIT_MISSING_PACKAGE)

DEPLOY = pathlib.Path(__file__).resolve().parents[3] / "deploy"
# The oldest version that the chart supports, and the newest that has a schema.
KUBERNETES_VERSIONS = ("1.25", "1.37")
# The default of `drain_ms_max`.
DRAIN_SECONDS_MAX = 10
API_GROUPS = {"Secret": "/api/v1", "Service": "/api/v1", "StatefulSet": "/apis/apps/v1"}


class MockApiServer(http.server.BaseHTTPRequestHandler):
    """Serves `server.responses`, a map from paths to objects, to Helm's `lookup` function."""

    def do_GET(self):
        found = self.server.responses.get(self.path.split("?")[0])
        not_found = {"apiVersion": "v1", "kind": "Status", "reason": "NotFound", "code": 404}
        self.send_response(200 if found else 404)
        self.send_header("Content-Type", "application/json")
        self.end_headers()
        self.wfile.write(json.dumps(found or not_found).encode())

    def log_message(self, *_):
        pass


def build_responses(objects):
    """Returns the discovery documents and the objects of a cluster, by request path."""
    responses = {}
    for kind, group in API_GROUPS.items():
        plural = f"{kind.lower()}s"
        listing = responses.setdefault(group, {"kind": "APIResourceList", "resources": []})
        listing["resources"].append({"name": plural, "kind": kind, "namespaced": True})
        for key, found in objects.items():
            if key.startswith(f"{kind}/"):
                name = found["metadata"]["name"]
                responses[f"{group}/namespaces/default/{plural}/{name}"] = found
    return responses


class HelmChartTest(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        cls.server = http.server.ThreadingHTTPServer(("127.0.0.1", 0), MockApiServer)
        threading.Thread(target=cls.server.serve_forever, daemon=True).start()
        cls.addClassCleanup(cls.server.server_close)
        cls.addClassCleanup(cls.server.shutdown)
        url = f"http://127.0.0.1:{cls.server.server_port}"
        kubeconfig = {
            "apiVersion": "v1",
            "kind": "Config",
            "clusters": [{"name": "mock", "cluster": {"server": url}}],
            "contexts": [{"name": "mock", "context": {"cluster": "mock"}}],
            "current-context": "mock",
        }
        cls.config = helm_python.Config(
            kubeconfig_content=json.dumps(kubeconfig), storage_driver="memory"
        )
        cls.addClassCleanup(cls.config.close)
        cls.chart = helm_python.Chart.load(str(DEPLOY / "chart"))
        cls.addClassCleanup(cls.chart.close)

    def render(self, installed=None, **values):
        """Returns the objects of a new release, or of an upgrade of `installed`, by `Kind/name`."""
        self.server.responses = build_responses(installed or {})
        # Generating certificates is slow, and `manifests.py` covers it.
        required = {"domain": "db.example.com", "email": "a@example.com", "certificatesSecret": "c"}
        files = self.config.render(
            self.chart,
            {**required, **values},
            name="aerodb",
            namespace="default",
            is_install=not installed,
            is_upgrade=bool(installed),
        )
        objects = {}
        for name, text in files.items():
            if name.endswith("NOTES.txt"):
                objects["notes"] = text
                continue
            for part in filter(None, yaml.safe_load_all(text)):
                objects[f"{part['kind']}/{part['metadata']['name']}"] = part
        return objects

    def validate(self, objects):
        for key in ("Service/aerodb", "StatefulSet/aerodb"):
            for version in KUBERNETES_VERSIONS:
                kubernetes_validate.validate(objects[key], version, strict=True)

    def test_new_service_preserves_client_addresses(self):
        for service, expected in (
            ({}, "Local"),
            ({"type": "NodePort"}, "Local"),
            ({"externalTrafficPolicy": "Cluster"}, "Cluster"),
            # `helm upgrade --reuse-values` omits values that the previous chart did not have.
            ({"externalTrafficPolicy": None}, "Local"),
            # The API server rejects the field for this type.
            ({"type": "ClusterIP"}, None),
        ):
            with self.subTest(service):
                self.assertEqual(get_traffic_policy(self.render(service=service)), expected)
        with self.assertRaisesRegex(helm_python.HelmError, "requires service.type"):
            self.render(service={"type": "ClusterIP", "externalTrafficPolicy": "Local"})

    def test_upgrade_keeps_the_traffic_policy_and_warns(self):
        installed = self.render()
        self.assertNotIn("externalTrafficPolicy", installed["notes"])
        installed["Service/aerodb"]["spec"]["externalTrafficPolicy"] = "Cluster"
        upgraded = self.render(installed)
        self.assertEqual(get_traffic_policy(upgraded), "Cluster")
        self.assertIn("--set service.externalTrafficPolicy=Local", upgraded["notes"])
        switched = self.render(installed, service={"externalTrafficPolicy": "Local"})
        self.assertEqual(get_traffic_policy(switched), "Local")

    def test_upgrade_without_changes_changes_nothing(self):
        installed = self.render()
        self.assertEqual(self.render(installed), installed)

    def test_terminating_pod_waits_for_the_load_balancer(self):
        objects = self.render()
        self.validate(objects)
        program, seconds = get_container(objects)["lifecycle"]["preStop"]["exec"]["command"]
        self.assertEqual(program, "sleep")
        wait_seconds = int(seconds) + int(get_environment(objects)["AERODB_DRAIN_WAIT_MS"]) / 1000
        grace_seconds = get_pod(objects)["terminationGracePeriodSeconds"]
        self.assertGreater(grace_seconds, wait_seconds + DRAIN_SECONDS_MAX)

    def test_upgrade_compares_storage_sizes_by_value(self):
        for size, canonical in (
            ("20Gi", "20Gi"),
            ("1024Gi", "1Ti"),
            ("1.5Ti", "1536Gi"),
            ("1000G", "1T"),
            ("1.1Gi", "1181116006400m"),
            ("20000001000", "20000001k"),
        ):
            with self.subTest(size):
                installed = self.render(storage={"size": size})
                (claim,) = installed["StatefulSet/aerodb"]["spec"]["volumeClaimTemplates"]
                claim["spec"]["resources"]["requests"]["storage"] = canonical
                self.render(installed, storage={"size": size})
                for other in ("20G", "1025Gi"):
                    with self.assertRaisesRegex(helm_python.HelmError, f"changed from {canonical}"):
                        self.render(installed, storage={"size": other})

    def test_tracing_variables_reach_the_node(self):
        env = {"OTEL_EXPORTER_OTLP_ENDPOINT": "http://otel:4318", "OTEL_TRACES_SAMPLER_ARG": "0.01"}
        self.assertLessEqual(env.items(), get_environment(self.render(env=env)).items())

    def test_monitoring_is_optional(self):
        for values in ({}, {"monitoring": None}):
            kinds = {key.split("/")[0] for key in self.render(**values)}
            self.assertFalse(kinds & {"PodMonitor", "ConfigMap"})

    def test_pod_monitor_scrapes_the_nodes_and_verifies_their_certificate(self):
        ca = {"secret": {"name": "ca", "key": "ca.crt"}}
        monitoring = {"podMonitor": True, "labels": {"release": "stack"}, "tlsConfig": {"ca": ca}}
        objects = self.render(monitoring=monitoring)
        monitor = objects["PodMonitor/aerodb"]
        self.assertEqual(monitor["metadata"]["labels"]["release"], "stack")
        selector = objects["StatefulSet/aerodb"]["spec"]["selector"]
        self.assertEqual(monitor["spec"]["selector"], selector)
        (endpoint,) = monitor["spec"]["podMetricsEndpoints"]
        self.assertIn(endpoint["port"], [port["name"] for port in get_container(objects)["ports"]])
        self.assertEqual(endpoint["tlsConfig"], {"ca": ca, "serverName": "db.example.com"})
        config = yaml.safe_load((DEPLOY / "monitoring/prometheus.yml").read_text())
        self.assertEqual(endpoint["interval"], config["global"]["scrape_interval"])
        job = config["scrape_configs"][0]["job_name"]
        self.assertIn({"targetLabel": "job", "replacement": job}, endpoint["relabelings"])

    def test_config_map_holds_the_grafana_dashboard(self):
        objects = self.render(monitoring={"grafanaDashboard": True})
        rendered = objects["ConfigMap/aerodb-grafana-dashboard"]["data"]["aerodb.json"]
        self.assertEqual(rendered, (DEPLOY / "monitoring/grafana-dashboard.json").read_text())

    def test_email_is_optional(self):
        self.assertEqual(get_environment(self.render())["AERODB_HTTPS_EMAIL"], "a@example.com")
        self.assertNotIn("AERODB_HTTPS_EMAIL", get_environment(self.render(email="")))
        with self.assertRaisesRegex(helm_python.HelmError, 'invalid email "nobody"'):
            self.render(email="nobody")

    def test_failed_node_restarts_and_may_start_slowly(self):
        objects = self.render()
        self.assertEqual(get_pod(objects).get("restartPolicy", "Always"), "Always")
        container = get_container(objects)
        # The other health checks fail for as long as a node verifies or repairs its data.
        for probe in {"livenessProbe", "startupProbe"} & container.keys():
            self.assertEqual(container[probe]["httpGet"]["path"], "/health/live")
        # A repair needs connections from peers before the node is ready.
        self.assertTrue(objects["Service/aerodb-nodes"]["spec"]["publishNotReadyAddresses"])


def get_traffic_policy(objects):
    return objects["Service/aerodb"]["spec"].get("externalTrafficPolicy")


def get_pod(objects):
    return objects["StatefulSet/aerodb"]["spec"]["template"]["spec"]


def get_container(objects):
    return get_pod(objects)["containers"][0]


def get_environment(objects):
    return {variable["name"]: variable.get("value") for variable in get_container(objects)["env"]}


def load_services(file):
    return yaml.safe_load((DEPLOY / "containers" / file).read_text())["services"]


class ComposeFileTest(unittest.TestCase):
    def test_no_node_owns_the_shared_network(self):
        services = load_services("compose.yaml")
        for name in ("node1", "node2", "node3"):
            self.assertEqual(services[name].get("network_mode"), "service:network", name)
            self.assertNotIn("ports", services[name])
            # Existing installations keep their data.
            self.assertEqual(services[name]["volumes"], [f"{name}:/var/lib/aerodb"])
        self.assertEqual(services["network"]["entrypoint"], ["sleep", "infinity"])
        self.assertEqual(services["network"]["ports"], ["127.0.0.1:7401-7403:7401-7403"])

    def test_email_is_optional(self):
        environment = load_services("three-machines.yaml")["node"]["environment"]
        self.assertEqual(environment["AERODB_HTTPS_EMAIL"], "${AERODB_HTTPS_EMAIL:-}")

    def test_monitoring_is_optional_and_local_and_finds_its_files(self):
        services = load_services("compose.yaml")
        for service in (services["prometheus"], services["grafana"]):
            self.assertEqual(service["profiles"], ["monitoring"])
            for port in service.get("ports", []):
                self.assertTrue(port.startswith("127.0.0.1:"), port)
            for volume in service["volumes"]:
                if volume.startswith("."):
                    self.assertTrue((DEPLOY / "containers" / volume.split(":")[0]).exists(), volume)

    def test_failed_node_restarts_without_a_retry_limit(self):
        for file in ("compose.yaml", "three-machines.yaml"):
            for name, service in load_services(file).items():
                self.assertIn(service["restart"], ("on-failure", "unless-stopped"), name)


class SystemdUnitTest(unittest.TestCase):
    def setUp(self):
        lines = (DEPLOY / "packaging/aerodb.service").read_text().splitlines()
        self.unit = dict(line.split("=", 1) for line in lines if "=" in line and line[0] != "#")

    def test_node_survives_an_oom_killed_child(self):
        self.assertEqual(self.unit.get("OOMPolicy"), "continue")

    def test_failed_node_restarts_without_a_retry_limit(self):
        self.assertEqual(self.unit["Restart"], "on-failure")
        self.assertEqual(self.unit["RestartPreventExitStatus"], "2")
        self.assertNotIn("SuccessExitStatus", self.unit)
        self.assertEqual(self.unit.get("StartLimitIntervalSec"), "0")

    def test_node_may_start_slowly(self):
        # With this type, the start timeout ends as soon as the binary has been executed.
        self.assertEqual(self.unit["Type"], "exec")
        self.assertFalse({"ExecStartPost", "WatchdogSec", "RuntimeMaxSec"} & self.unit.keys())


if __name__ == "__main__":
    unittest.main()
