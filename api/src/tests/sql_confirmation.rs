//! Triggers on the confirmation of a user who needs no confirmation email.

use serde_json::json;

use super::*;

#[tokio::test(flavor = "multi_thread")]
async fn a_confirmed_user_is_inserted_and_then_confirmed() {
    let api = TestApi::start().await;
    api.run_sql(
        "create table seen (id text primary key, is_confirmed boolean);
         create function note_user() returns trigger language plpgsql security definer as $$ begin
           insert into public.seen values (tg_op, new.email_confirmed_at is not null);
           return null;
         end $$;
         create trigger noted after insert or update of email_confirmed_at on auth.users
           for each row execute function note_user()",
    )
    .await;
    let user = json!({ "email": "ann@example.com", "email_confirm": true });
    api.done("POST", "/auth/v1/admin/users", Some(KEY), &user).await;
    let seen = api.done("GET", "/rest/v1/seen?order=id", Some(KEY), &Value::Null).await;
    let expected = [("INSERT", false), ("UPDATE", true)]
        .map(|(id, it)| json!({ "id": id, "is_confirmed": it }));
    assert_eq!(seen, json!(&expected));

    // The update also fires if the insert has no trigger.
    api.run_sql(
        "drop trigger noted on auth.users;
         create trigger noted after update on auth.users for each row execute function note_user()",
    )
    .await;
    api.run_sql("delete from seen").await;
    let user = json!({ "email": "bob@example.com", "email_confirm": true });
    api.done("POST", "/auth/v1/admin/users", Some(KEY), &user).await;
    let seen = api.done("GET", "/rest/v1/seen", Some(KEY), &Value::Null).await;
    assert_eq!(seen, json!([expected[1]]));
    api.end().await;
}
