-- Validates the common keywords. Any other keyword is an error, so no result is a guess.

create function jsonb_matches_schema(schema json, instance jsonb) returns boolean
language plpgsql immutable strict set search_path = @extschema@ as $$
declare
  rules jsonb := schema;
  kind text := jsonb_typeof(instance);
  members jsonb := case kind when 'object' then instance end;
  elements jsonb := case kind when 'array' then instance end;
  string text := case kind when 'string' then instance #>> '{}' end;
  number numeric := case kind when 'number' then instance end;
  keyword text;
  rule jsonb;
  -- Null if the keyword does not apply to the type of the instance.
  is_valid boolean;
begin
  if jsonb_typeof(rules) = 'boolean' then
    return rules;
  end if;
  for keyword, rule in select * from jsonb_each(rules) loop
    case keyword
      when '$schema', '$id', '$comment', 'title', 'description', 'default', 'examples' then
        continue;
      when 'type' then
        is_valid := rule ? kind or (rule ? 'integer' and kind = 'number' and number % 1 = 0);
      when 'const' then is_valid := instance = rule;
      when 'enum' then is_valid := instance in (select jsonb_array_elements(rule));
      when 'minimum' then is_valid := number >= rule::numeric;
      when 'maximum' then is_valid := number <= rule::numeric;
      when 'minLength' then is_valid := length(string) >= rule::integer;
      when 'maxLength' then is_valid := length(string) <= rule::integer;
      when 'pattern' then is_valid := string ~ (rule #>> '{}');
      when 'required' then is_valid := members ?& array(select jsonb_array_elements_text(rule));
      when 'properties' then
        is_valid := bool_and(jsonb_matches_schema(value::json, members -> key))
          from jsonb_each(rule);
      when 'additionalProperties' then
        is_valid := bool_and(jsonb_matches_schema(rule::json, value))
          from jsonb_each(members) where rules -> 'properties' -> key is null;
      when 'items' then
        is_valid := bool_and(jsonb_matches_schema(rule::json, value))
          from jsonb_array_elements(elements);
      else
        raise 'the pg_jsonschema stand-in lacks the keyword %', keyword using errcode = '0A000';
    end case;
    if not is_valid then
      return false;
    end if;
  end loop;
  return true;
end $$;

create function json_matches_schema(schema json, instance json) returns boolean
language sql immutable strict as $$ select @extschema@.jsonb_matches_schema($1, $2::jsonb) $$;
