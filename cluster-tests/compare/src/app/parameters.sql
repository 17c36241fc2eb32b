-- The values of the placeholders in operations.txt, for the user who works for tenant $1.

select $1::bigint::text as tenant,
  (array_agg(id order by id))[50]::text as ticket,
  array_to_string((array_agg(id order by id))[1:20], ',') as tickets,
  (array_agg(contact_id order by id) filter (where id % 3 > 0))[2]::text as contact,
  (array_agg(labels[2] order by id))[1] as label,
  upper(left(md5(min(id)::text), 5)) as search
from tickets where tenant_id = $1::bigint
