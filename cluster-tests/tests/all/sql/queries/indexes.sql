-- Each set gets its own node. The test fails unless some query uses each index.

-- set: none

-- set: simple
create index by_team on items (team);
create index by_owner on items (owner);
create index by_score on items (score);
create index by_pos on items (pos);
create index by_stage on items (stage);
create index by_title on items (title);
create index by_lower on items (lower(title));
create index by_email on items (email);
create index by_tags on items using gin (tags);
create index by_amount on items (amount);
create index by_wide on items (wide);
create index by_due on items (due);
create index by_seen on items (seen);
create index account_item on accounts (item);
create index label_item on labels (item);
create index draft_tags on drafts using gin (tags);
create index draft_amount on drafts (amount);

-- set: compound
create index team_score on items (team, score desc);
create index team_stage on items (team, stage, pos);
create index owner_seen on items (owner, seen desc nulls last, id);
create index stage_due on items (stage, due nulls first);
create index pos_lower on items (pos desc, lower(title));
create index amount_wide on items (amount desc, wide);
create index wide_id on items (wide desc, id desc);
create index flagged_score on items (score) where flag;
create index open_due on items (due) where stage <> 'done';
create index unscored_seen on items (seen) where score is null;
create index title_sorted on items (title collate "en-x-icu" desc);
create index title_trigrams on items using gin (title gin_trgm_ops);
