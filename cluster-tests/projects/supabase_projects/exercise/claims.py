"""Builds the JWT claims that Supabase Auth would issue."""

import psycopg

from .catalog import Connection, ProjectCatalog, quote_qualified
from .requests import JsonRow, encode_json


def find_token_hook(catalog: ProjectCatalog) -> str | None:
    """Goes by the function's name, because most projects enable the hook in the dashboard."""
    hooks = (f.name for f in catalog.functions if "access_token_hook" in f.name and f.is_callable)
    return next(hooks, None)


def build_claims(
    connection: Connection, user: JsonRow, hook: str | None
) -> tuple[JsonRow, str | None]:
    """Returns the claims, and `hook` if it produced them."""
    claims = {
        "sub": user["id"],
        "role": "authenticated",
        "aud": "authenticated",
        "aal": "aal1",
        "is_anonymous": False,
        "email": user["email"],
        "user_metadata": user["raw_user_meta_data"],
        "app_metadata": user["raw_app_meta_data"],
    }
    if hook is None:
        return claims, None
    event = {"user_id": user["id"], "claims": claims, "authentication_method": "token_refresh"}
    try:
        with connection.transaction(force_rollback=True):
            query = f"select {quote_qualified(hook)}(%s::jsonb) -> 'claims'"
            ((changed,),) = connection.execute(query, [encode_json(event)])
    except psycopg.DatabaseError:
        # A hook that fails cannot be enabled in a working project.
        return claims, None
    return (dict(changed), hook) if changed else (claims, None)
