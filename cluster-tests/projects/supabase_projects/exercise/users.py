"""Signs up, changes and deletes the three users, which fires the triggers on `auth.users`."""

import re

from .catalog import USERS_TABLE
from .requests import USER_IDS, ApiRequest, JsonRow
from .rows import RowBuilder
from .values import ROLE_LIKE


def sign_up_users(builder: RowBuilder) -> None:
    oracle = builder.oracle
    emails = re.findall(r"'([\w.+-]+@[\w-]+\.[\w.]+)'", oracle.catalog.collect_source())
    taken = {row["email"] for row in oracle.rows[USERS_TABLE]}
    emails = [email for email in emails if email.lower() not in taken]
    for user in USER_IDS:
        # A project that names an email address usually grants privileges to it.
        email = emails[0].lower() if emails and user == "admin" else f"{user}@example.test"
        app_metadata = {"role": "admin", "is_admin": True} if user == "admin" else {}
        candidates = [
            ApiRequest(
                "service",
                "sign_up",
                user,
                {"email": email, "user_metadata": metadata, "app_metadata": app_metadata},
            )
            for metadata in _list_metadata(builder, user)
        ]
        accepted = (request for request in candidates if not oracle.try_request(request).code)
        if not oracle.record(next(accepted, candidates[0])).code:
            oracle.record(ApiRequest("service", "confirm", user))
            oracle.record(ApiRequest("service", "sign_in", user))


def list_callers(builder: RowBuilder) -> list[str]:
    """Returns the anonymous caller and the users who exist, least privileged first."""
    existing = {row["id"] for row in builder.oracle.rows[USERS_TABLE]}
    return ["anon", *(user for user in reversed(USER_IDS) if USER_IDS[user] in existing)]


def change_user(builder: RowBuilder) -> None:
    if "owner" in list_callers(builder):
        body = {"user_metadata": {"full_name": "Olive Renamed", "name": "Olive Renamed"}}
        builder.oracle.record(ApiRequest("service", "update_user", "owner", body))


def delete_users(builder: RowBuilder) -> None:
    for user in list_callers(builder)[1:3]:
        builder.oracle.record(ApiRequest("service", "delete_user", user))


def _list_metadata(builder: RowBuilder, user: str) -> list[JsonRow]:
    """Returns sign-up metadata, starting with a value for each key that the project reads."""
    name = f"{user.title()} Example"
    typical = {"full_name": name, "name": name, "username": f"{user}_name"}
    source = builder.oracle.catalog.collect_source()
    mined: JsonRow = {}
    for key in dict.fromkeys(re.findall(r"(?:user_meta_?data|meta)'?\)?\s*->>\s*'(\w+)'", source)):
        matches = [
            (table, table.columns[key])
            for table in builder.oracle.catalog.tables.values()
            if key in table.columns and not key.endswith("id")
        ]
        if matches:
            mined |= builder.choose_columns(*matches[0], user, 0)
        elif ROLE_LIKE.search(key):
            mined[key] = "admin" if user == "admin" else "user"
        elif key.endswith("name"):
            mined[key] = f"{user}_{key}"
    mined = {key: value for key, value in mined.items() if value is not None}
    roles = {key: value for key, value in mined.items() if ROLE_LIKE.search(key)}
    others = {key: value for key, value in mined.items() if key not in roles}
    candidates = [mined | typical, others | typical, roles | typical, typical]
    # The newcomer omits optional metadata, so that the fallbacks of triggers run too.
    return [{}, *candidates] if user == "newcomer" else candidates
