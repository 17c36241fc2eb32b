"""Sends requests to AeroDB as a Supabase client library does."""

import http.client
import json
from typing import Any
from urllib.parse import quote, urlencode, urlsplit

from .catalog import quote_name, quote_qualified, strip_schema
from .requests import (
    AUTH_ACTIONS,
    FILE_ACTIONS,
    FILE_CONTENT,
    TABLE_METHODS,
    USER_IDS,
    ApiRequest,
    JsonRow,
    RequestOutcome,
    build_inspection,
    encode_json,
)

TIMEOUT_SECONDS = 60


class AerodbClient:
    def __init__(self, url: str, service_key: str) -> None:
        self._connection = http.client.HTTPConnection(urlsplit(url).netloc, timeout=TIMEOUT_SECONDS)
        self._tokens = {"service": service_key}
        self._refresh_tokens: dict[str, str] = {}
        self._emails: dict[str, str] = {}
        body = {"name": "application", "kind": "publishable"}
        self._tokens["anon"] = self._exchange("service", "POST", "/admin/api-keys", body).body[
            "key"
        ]

    def close(self) -> None:
        self._connection.close()

    def can_send(self, request: ApiRequest) -> bool:
        """Returns whether the caller has a token, which a failed sign-up prevents."""
        return request.caller in self._tokens

    def send(self, request: ApiRequest) -> RequestOutcome:
        if request.action in AUTH_ACTIONS:
            return self._send_auth(request)
        if request.action in FILE_ACTIONS:
            return self._send_file(request)
        if request.action == "create_bucket":
            body = {"id": request.target, "name": request.target}
            outcome = self._exchange("service", "POST", "/storage/v1/bucket", body)
            if outcome.code == "409":
                # AeroDB has the buckets of config.toml, which PostgreSQL does not read.
                plain = {"public": False, "file_size_limit": None, "allowed_mime_types": None}
                path = f"/storage/v1/bucket/{request.target}"
                outcome = self._exchange("service", "PUT", path, plain)
            return _drop_body(outcome)
        method, path = build_rest_call(request)
        preferences = ["return=representation"] if request.returns_rows else []
        if request.action == "upsert":
            preferences.append("resolution=merge-duplicates")
        headers = {"Prefer": ",".join(preferences)} if preferences else {}
        # As in supabase-js, `public` is named too, because it need not be the default schema.
        profile = "Accept-Profile" if method == "GET" else "Content-Profile"
        headers[profile] = request.target.split(".")[0]
        has_body = method in ("POST", "PATCH")
        return self._exchange(
            request.caller, method, path, request.body if has_body else None, headers
        )

    def refresh_token(self, user: str, hook: str | None) -> RequestOutcome:
        """Renews the token of a signed-in user, with the function `hook` as access token hook."""
        if user not in self._refresh_tokens:
            return RequestOutcome()
        if (enabled := self._set_token_hook(hook)).code:
            return enabled
        body = {"refresh_token": self._refresh_tokens[user]}
        session = self._exchange("anon", "POST", "/auth/v1/token?grant_type=refresh_token", body)
        self._keep_session(user, session)
        disabled = self._set_token_hook(None)
        return session if session.code else _drop_body(disabled)

    def empty_table(self, table: str) -> None:
        body = {"sql": f"delete from {quote_qualified(table)} where true", "read_only": False}
        self._exchange("service", "POST", "/admin/sql", body)

    def inspect_tables(self, tables: list[str]) -> dict[str, list[JsonRow] | RequestOutcome]:
        """Returns the rows of each table, or the error that reading it causes."""
        body = {"sql": build_inspection(tables), "read_only": True}
        outcome = self._exchange("service", "POST", "/admin/sql", body)
        if not outcome.code:
            return {tables[n]: rows or [] for n, rows in outcome.body["results"][0]["rows"]}
        if len(tables) == 1:
            return {tables[0]: outcome}
        return {name: self.inspect_tables([name])[name] for name in tables}

    def _send_auth(self, request: ApiRequest) -> RequestOutcome:
        user = request.target
        users = "/auth/v1/admin/users"
        if request.action == "sign_up":
            self._emails[user] = request.body["email"]
            outcome = self._exchange(
                "service", "POST", users, request.body | {"id": USER_IDS[user]}
            )
        elif request.action == "sign_in":
            outcome = self._sign_in(user)
        elif request.action == "delete_user":
            outcome = self._exchange("service", "DELETE", f"{users}/{USER_IDS[user]}")
        else:
            body = {"email_confirm": True} if request.action == "confirm" else request.body
            outcome = self._exchange("service", "PUT", f"{users}/{USER_IDS[user]}", body)
        return _drop_body(outcome)

    def _sign_in(self, user: str) -> RequestOutcome:
        """Signs in through a link, which is much cheaper than hashing a password."""
        body = {"type": "magiclink", "email": self._emails[user]}
        link = self._exchange("service", "POST", "/auth/v1/admin/generate_link", body)
        if link.code:
            return link
        body = {"type": "magiclink", "token_hash": link.body["hashed_token"]}
        session = self._exchange("anon", "POST", "/auth/v1/verify", body)
        self._keep_session(user, session)
        return session

    def _keep_session(self, user: str, session: RequestOutcome) -> None:
        if not session.code:
            self._tokens[user] = session.body["access_token"]
            self._refresh_tokens[user] = session.body["refresh_token"]

    def _set_token_hook(self, hook: str | None) -> RequestOutcome:
        target = {"uri": f"pg-functions://postgres/{hook.replace('.', '/', 1)}"} if hook else None
        body = {"hooks": {"custom_access_token": target}}
        return self._exchange("service", "PATCH", "/admin/settings/auth", body)

    def _send_file(self, request: ApiRequest) -> RequestOutcome:
        caller, bucket, name = request.caller, quote(request.target), request.body["name"]
        path = f"/storage/v1/object/{bucket}"
        if request.action == "download":
            outcome = self._exchange(caller, "GET", f"{path}/{quote(name)}")
            is_intact = outcome.body == FILE_CONTENT.decode()
            return _drop_body(outcome) if is_intact else outcome
        if request.action == "list":
            body = {"prefix": name.rstrip("/"), "limit": 100}
            outcome = self._exchange(caller, "POST", f"/storage/v1/object/list/{bucket}", body)
        elif request.action == "remove":
            outcome = self._exchange(caller, "DELETE", path, {"prefixes": [name]})
        else:
            is_upsert = encode_json(request.action == "overwrite")
            headers = {"Content-Type": request.body["type"], "x-upsert": is_upsert}
            path = f"{path}/{quote(name)}"
            return _drop_body(self._exchange(caller, "POST", path, FILE_CONTENT, headers))
        return outcome if outcome.code else RequestOutcome([item["name"] for item in outcome.body])

    def _exchange(
        self,
        caller: str,
        method: str,
        path: str,
        body: Any = None,
        headers: dict[str, str] | None = None,
    ) -> RequestOutcome:
        headers = {"Content-Type": "application/json"} | (headers or {})
        headers["Authorization"] = f"Bearer {self._tokens[caller]}"
        headers["apikey"] = self._tokens["anon" if caller in USER_IDS else caller]
        if body is not None and not isinstance(body, bytes):
            body = json.dumps(body).encode()
        self._connection.request(method, path, body, headers)
        response = self._connection.getresponse()
        text = response.read().decode(errors="replace")
        try:
            parsed = json.loads(text) if text else None
        except json.JSONDecodeError:
            parsed = text
        if response.status < 300:
            return RequestOutcome(parsed)
        error = parsed if isinstance(parsed, dict) else {}
        message = error.get("message") or error.get("msg") or error.get("detail") or text
        code = error.get("statusCode") or error.get("code") or response.status
        return RequestOutcome(code=str(code), message=str(message))


def build_rest_call(request: ApiRequest) -> tuple[str, str]:
    """Returns the method and the path of a request to `/rest/v1`."""
    query = [
        (name, "eq." + (value if isinstance(value, str) else encode_json(value)))
        for name, value in request.filters.items()
    ]
    columns = ",".join(map(_quote_if_needed, request.columns))
    if request.action == "upsert":
        query.append(("on_conflict", columns))
    if request.action == "select":
        columns = columns or "*"
        if key := request.embed:
            other = strip_schema(key.table if request.embeds_children else key.parent)
            hinted = f"{_quote_if_needed(other)}!{_quote_if_needed(key.name)}"
            columns += f",embedded:{key.columns[0] if key.table == key.parent else hinted}(*)"
        query.append(("select", columns))
    if request.order:
        query.append(("order", f"{_quote_if_needed(request.order)}.desc"))
    path = "/rest/v1/" + ("rpc/" if request.action == "rpc" else "")
    path += quote(strip_schema(request.target))
    if query:
        path += "?" + urlencode(query, safe="*,:!()")
    return TABLE_METHODS.get(request.action, "POST"), path


def _quote_if_needed(name: str) -> str:
    return name if name.isidentifier() else quote_name(name)


def _drop_body(outcome: RequestOutcome) -> RequestOutcome:
    return outcome if outcome.code else RequestOutcome()
