-- The Hashids encoding of one number, with the default alphabet and no salt.

create function id_encode(number bigint) returns text language plpgsql immutable strict as $$
declare
  -- The default alphabet without its separators and guards.
  alphabet text[] := string_to_array('gjklmnopqrvwxyzABDEGJKLMNOPQRVWXYZ1234567890', null);
  base integer := cardinality(alphabet);
  lottery text := alphabet[number % 100 % base + 1];
  salt text[] := lottery || alphabet;
  total integer := 0;
  other integer;
  swapped text;
  digits text := '';
begin
  for step in 1 .. base - 1 loop
    total := total + ascii(salt[step]);
    other := (ascii(salt[step]) + step - 1 + total) % (base - step) + 1;
    swapped := alphabet[other];
    alphabet[other] := alphabet[base - step + 1];
    alphabet[base - step + 1] := swapped;
  end loop;
  loop
    digits := alphabet[number % base + 1] || digits;
    number := number / base;
    exit when number = 0;
  end loop;
  return lottery || digits;
end $$;
