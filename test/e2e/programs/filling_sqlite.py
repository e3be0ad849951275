"""`filling_sqlite.py DIR JOURNAL_MODE SYNCHRONOUS` adds and changes rows of a database until DIR is full.

It then deletes the file DIR/spare, adds more rows, and opens the database again. It prints what it saw as JSON.
"""
import json, os, random, sqlite3, sys

folder, journal_mode, synchronous = sys.argv[1:]
path = f"{folder}/{journal_mode}-{synchronous}.db"
rng = random.Random(1)
database = sqlite3.connect(path, isolation_level=None)
database.execute(f"pragma journal_mode={journal_mode}")
database.execute(f"pragma synchronous={synchronous}")
database.execute("create table item(id integer primary key, body blob)")
committed, errors = {}, []


def put(number):
    body = rng.randbytes(30_000)
    try:
        database.execute("insert or replace into item values(?, ?)", (number, body))
        committed[number] = body
    except sqlite3.Error as error:
        errors.append(str(error))


for number in range(4000):
    put(number)
    if number % 4 == 3:
        put(rng.randrange(number))
    if len(errors) >= 10:
        break
errors_when_full = sorted(set(errors))
errors.clear()
os.unlink(f"{folder}/spare")
for number in range(5000, 5010):
    put(number)
database.close()
database = sqlite3.connect(path)
result = {"errorsWhenFull": errors_when_full, "errorsAfterwards": errors}
try:
    result["integrity"] = database.execute("pragma integrity_check").fetchone()[0]
    result["hasCommittedRows"] = dict(database.execute("select id, body from item")) == committed
except sqlite3.DatabaseError as error:
    result["integrity"] = str(error)
database.close()
os.unlink(path)
print(json.dumps(result))
