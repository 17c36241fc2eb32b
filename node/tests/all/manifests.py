"""What the Compose file and the Helm chart give the program, for `deployment.rs`.

    manifests.py ROOT FOLDER

Prints JSON: the environment of each node, whose certificates and keys are written to FOLDER, and
sentences about values that are refused. Fails where Helm or Kubernetes would. `null` stands for what
is left out, because a package is missing.
"""

import base64, json, pathlib, re, sys

root, folder = map(pathlib.Path, sys.argv[1:])
FILLED_IN = {"domain": "db.example.com", "email": "you@example.com"}


def compose():
    """The environment of the one service, for each `.env`."""
    import yaml

    service = yaml.safe_load((root / "deploy/containers/three-machines.yaml").read_text())["services"]["node"]
    env = {
        "AERODB_PEERS": "db1,db2,db3",
        "AERODB_HTTPS_DOMAIN": FILLED_IN["domain"],
        "AERODB_HTTPS_EMAIL": FILLED_IN["email"],
    }

    def filled(text, env):
        def value(match):
            name, empty, default = match.groups()
            if not env.get(name) and empty == ":?":
                raise ValueError(f"{name}: {default}")
            return env.get(name) or default or ""

        return re.sub(r"\$\{(\w+)(?:(:[-?])([^}]*))?\}", value, str(text))

    def environment(env):
        # Compose takes a variable without a value from `.env`, and omits it if that lacks it.
        texts = {name: env.get(name) if text is None else text for name, text in service["environment"].items()}
        return {name: filled(text, env) for name, text in texts.items() if text is not None}

    refusals = []
    for name in env:
        try:
            environment({**env, name: ""})
        except ValueError as refusal:
            refusals.append(str(refusal))
    return {"env": environment(env), "command": service["entrypoint"] + service["command"], "refusals": refusals}


def chart():
    """The environment of each pod of the chart."""
    import helm_python, kubernetes_validate, yaml

    path = str(root / "deploy/chart")
    found = helm_python.lint(path)
    # 1 is advice.
    wrong = [one for one in found["messages"] if one["severity"] > 1]
    assert not wrong and not found["errors"], found

    with helm_python.Chart.load(path) as loaded:

        def render(values):
            texts = loaded.render(values, name="aerodb", namespace="default").items()
            return [part for name, text in texts if name.endswith(".yaml") for part in yaml.safe_load_all(text) if part]

        own = {"certificatesSecret": "a", "serviceKeySecret": "b", "httpsSecret": "c", "email": "", "spread": False}
        more = {"machines": ["a", "b", "c"], "env": {"AERODB_ZONE": "z"}, "storage": {"className": "fast"}}
        for values in (FILLED_IN, {**FILLED_IN, **own}, {**FILLED_IN, **more}):
            parts = render(values)
            for part in parts:
                for version in ("1.25", "1.37"):
                    kubernetes_validate.validate(part, version, strict=True)

        refusals = []
        for wrong in (
            {"domain": ""}, {"domain": "db example"}, {"email": "nobody"}, {"machines": ["a", "a", "b"]},
            {"machines": ["a", "b", "c d"]}, {"machine": ["a"]}, {"env": {"HOME": "/"}},
        ):
            try:
                render({**FILLED_IN, **wrong})
                refusals.append(f"{wrong} is taken")
            except helm_python.HelmError as refusal:
                refusals.append(str(refusal))

        version = loaded.metadata["appVersion"]
        parts = render(FILLED_IN)
        again = render(FILLED_IN)

    def kinds(kind, parts=parts):
        return {part["metadata"]["name"]: part for part in parts if part["kind"] == kind}

    (name, nodes), = kinds("StatefulSet").items()
    assert nodes == kinds("StatefulSet", again)[name], "an upgrade without changes restarts nodes"
    pod = nodes["spec"]["template"]["spec"]
    secrets = kinds("Secret")
    places = {mount["name"]: mount["mountPath"] for mount in pod["containers"][0]["volumeMounts"]}
    for volume in pod["volumes"]:
        if "secret" not in volume:
            continue
        data = secrets[volume["secret"]["secretName"]]["data"]
        items = volume["secret"].get("items") or [{"key": key, "path": key} for key in data]
        for item in items:
            file = folder / places[volume["name"]].lstrip("/") / item["path"]
            file.parent.mkdir(parents=True, exist_ok=True)
            file.write_bytes(base64.b64decode(data[item["key"]]))

    envs = []
    for number in range(nodes["spec"]["replicas"]):
        env = {}
        for one in pod["containers"][0]["env"]:
            value = one.get("value", f"{name}-{number}")
            value = re.sub(r"\$\((\w+)\)", lambda match: env[match[1]], value)
            # The pod's files lie in the folder.
            env[one["name"]] = re.sub("^/aerodb/", f"{folder}/aerodb/", value)
        envs.append(env)
    return {"version": version, "envs": envs, "refusals": refusals}


def unless_missing(part):
    try:
        return part()
    except ModuleNotFoundError as missing:
        print(missing, file=sys.stderr)
        return None


print(json.dumps({"compose": unless_missing(compose), "chart": unless_missing(chart)}))
