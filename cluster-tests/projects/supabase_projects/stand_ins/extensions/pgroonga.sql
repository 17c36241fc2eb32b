-- An index on one text column can be created, as a hash index. There are no search operators.

create access method pgroonga type index handler hashhandler;
create operator class pgroonga_text_full_text_search_ops_v2 default for type text using pgroonga
  as function 1 hashtext(text);
