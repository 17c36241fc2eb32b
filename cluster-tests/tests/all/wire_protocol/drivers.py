"""Uses the empty database at DATABASE_URL with psycopg, PSQL and pgbench. PostgreSQL passes."""

import os
import subprocess
import unittest
from decimal import Decimal

import psycopg
from psycopg import errors

URL = os.environ["DATABASE_URL"]
ROWS = [(1, 'a,"b"\t\\\n', Decimal("1.50"), ["x", None]), (2, "", None, []), (3, None, 0, None)]
SELECT = "select id, name, price, tags from goods order by id"


def run_psql(command, data=""):
    arguments = [os.environ["PSQL"], "-X", "-d", URL, "-c", command]
    return subprocess.check_output(arguments, input=data, text=True, timeout=60)


class DriverTest(unittest.TestCase):
    def setUp(self):
        self.connection = psycopg.connect(URL, autocommit=True)
        self.addCleanup(self.connection.close)
        self.cursor = self.connection.cursor()
        self.cursor.execute("""create table if not exists goods (
            id int primary key, name varchar, price numeric(6, 2), tags text[],
            twice int generated always as (id * 2) stored)""")
        self.cursor.execute("delete from goods")
        self.cursor.executemany("insert into goods values (%s, %s, %s, %s)", ROWS)

    def query(self, sql, **options):
        return self.cursor.execute(sql, **options).fetchall()

    def test_psql(self):
        self.assertIn("goods", run_psql(r"\dt"))
        self.assertIn("numeric(6,2)", run_psql(r"\d goods"))
        run_psql(r"\copy goods (id, name) from pstdin csv header where id > 4", "a,b\n4,x\n5,y\n")
        copied = run_psql(r"\copy (select id, name from goods where id > 1 order by 1) to stdout csv")
        self.assertEqual(copied, '2,""\n3,\n5,y\n')

    def test_formats(self):
        for binary in [False, True]:
            self.assertEqual(self.query(SELECT, binary=binary), ROWS)
        self.assertEqual([it.type_code for it in self.cursor.description], [23, 1043, 1700, 1009])

    def test_columns_name_their_table(self):
        [(table,)] = self.query("select 'goods'::regclass::oid")
        for sql in [
            "select b.price as cost, a.id + 1, a.id from goods a join goods b using (name) order by 1",
            "update goods set name = name returning price, id + 1, id",
        ]:
            for prepare in [False, True]:
                result = self.cursor.execute(sql, prepare=prepare).pgresult
                origins = [(result.ftable(at), result.ftablecol(at)) for at in range(3)]
                self.assertEqual(origins, [(table, 3), (0, 0), (table, 1)], sql)

    def test_composite_types_keep_their_oids_in_writes(self):
        [(oid,)] = self.query("select 'goods'::regtype::oid")
        sql = "update goods set name = name where id = 3 returning goods, row(goods)"
        for binary in [False, True]:
            result = self.cursor.execute(sql, binary=binary).pgresult
            self.assertEqual(result.ftype(0), oid)
        self.assertEqual(result.get_value(0, 1)[4:8], oid.to_bytes(4, "big"))

    def test_copy_round_trips(self):
        for options in ["", "binary", "csv header", "(format csv, delimiter ';', escape '\\')"]:
            with self.cursor.copy(f"copy goods to stdout {options}") as source:
                data = b"".join(source)
            self.cursor.execute("delete from goods")
            with self.cursor.copy(f"copy goods from stdin {options}") as target:
                for byte in data:
                    target.write(bytes([byte]))
            self.assertEqual(self.query(SELECT), ROWS, options)

    def test_failed_copy_inserts_nothing(self):
        with self.assertRaises(errors.BadCopyFileFormat):
            with self.cursor.copy("copy goods (id) from stdin") as target:
                target.write("".join(f"{id}\n" for id in range(4, 10_010)) + "0\textra\n")
        self.assertEqual(self.query(SELECT), ROWS)

    def test_cancellation_stops_sending_rows(self):
        rows = self.cursor.stream("select repeat('x', 10000) from generate_series(1, 5000)")
        next(rows)
        self.connection.cancel()
        with self.assertRaises(errors.QueryCanceled):
            list(rows)

    def test_pgbench(self):
        def run_pgbench(*options):
            binary = os.path.join(os.path.dirname(os.environ["PSQL"]), "pgbench")
            subprocess.run([binary, *options, URL], check=True, timeout=60)

        # Generating the 100,000 accounts would take too long.
        run_pgbench("--initialize", "--init-steps=dtp")
        self.cursor.execute("insert into pgbench_branches values (1, 0)")
        run_pgbench("--client=3", "--transactions=5", "--protocol=prepared")
        [(balance,)] = self.query("select bbalance from pgbench_branches")
        history = self.query("select count(*), sum(delta) from pgbench_history")
        self.assertEqual(history, [(15, balance)])

    def test_cursors(self):
        with self.connection.transaction():
            self.cursor.execute(f"declare held cursor with hold for {SELECT}")
            self.cursor.execute(f"declare brief cursor for {SELECT}")
            self.assertEqual(self.query("fetch absolute 2 from brief"), ROWS[1:2])
        with self.connection.transaction(force_rollback=True):
            self.cursor.execute(f"declare undone cursor with hold for {SELECT}")
        self.assertEqual(self.query("select name from pg_cursors"), [("held",)])
        self.assertEqual(self.cursor.execute("move held").statusmessage, "MOVE 1")
        self.assertEqual(self.query("fetch all held", binary=True), ROWS[1:])

    def test_sql_prepared_statements(self):
        self.cursor.execute("prepare sum (int) as select $1 + price + $2 from goods where id = 1")
        self.assertEqual(self.query("execute sum (1.6, '0.25')"), [(Decimal("3.75"),)])
        self.cursor.execute("deallocate sum")
        with self.assertRaises(errors.InvalidSqlStatementName):
            self.cursor.execute("execute sum (1, 1)")


unittest.main()
