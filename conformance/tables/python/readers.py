"""Reads each table with each reader, and compares the rows with a Kafka consumer's. It prints one line of JSON for each read.

    readers.py SITE
"""

import collections
import datetime
import decimal
import functools
import json
import operator
import os
import random
import subprocess
import time

import chdb
import polars
import pyarrow.parquet
from pyiceberg import expressions
from pyiceberg.catalog.rest import RestCatalog
from pyiceberg.table import StaticTable
from pyiceberg.types import ListType

from schemas import EPOCH
from topics import consume, site, site_file

CATCH_UP_SECONDS = 90
FILTERS = 16
# The status of a manifest's entry.
DELETED = 2
# Maps each SQL operator to its equivalent for Python and polars, and to that for PyIceberg.
COMPARISONS = {
    '=': (operator.eq, expressions.EqualTo),
    '>=': (operator.ge, expressions.GreaterThanOrEqual),
    '<=': (operator.le, expressions.LessThanOrEqual),
}


def canonical(value):
    """A missing column equals a null, and the entries of a map have no order."""
    if isinstance(value, tuple):
        value = {'key': value[0], 'value': value[1]}
    if isinstance(value, dict):
        return {name: name == 'error' or canonical(member) for name, member in sorted(value.items()) if member is not None}
    if isinstance(value, list):
        items = [canonical(item) for item in value]
        return sorted(items, key=repr) if all(isinstance(item, dict) and 'key' in item for item in items) else items
    if isinstance(value, datetime.datetime):
        return (value.astimezone(EPOCH.tzinfo) if value.tzinfo else value).isoformat()
    return repr(value.normalize() if isinstance(value, decimal.Decimal) else value)


def without_empty(type, value):
    """PyIceberg reads a null list or map of structs as an empty one, so it is not asked to tell them apart."""
    if value is None or type.is_primitive:
        return value
    if type.is_struct:
        types = {field.name: field.field_type for field in type.fields}
        return {name: without_empty(types[name], member) if name in types else member for name, member in value.items()}
    if isinstance(type, ListType):
        inner, items = type.element_type, [without_empty(type.element_type, item) for item in value]
    else:
        inner, items = type.value_type, [(key, without_empty(type.value_type, item)) for key, item in value]
    return items if items or not inner.is_struct else None


def report(topic, reader, way, expected, read):
    try:
        wanted, found = (collections.Counter(json.dumps(canonical(row)) for row in rows) for rows in (expected, read()))
        problem = wanted != found and {'missing': sorted(wanted - found)[:1], 'surplus': sorted(found - wanted)[:1]}
    except (Exception, polars.exceptions.PanicException) as error:
        problem = f'{type(error).__name__}: {error}'[:1000]
    print(json.dumps({'reader': reader, 'what': f'{topic} {way}', 'rows': len(expected), 'problem': problem or None}), flush=True)


def scalars(row, path=()):
    for name, value in row.items():
        if isinstance(value, dict):
            yield from scalars(value, (*path, name))
        elif value is not None and not isinstance(value, (list, bytes)) and name != 'error':
            yield (*path, name), value


def position(row):
    return {'partition': row['_kafka']['partition'], 'offset': row['_kafka']['offset']}


def filters_of(rows, r):
    """Comparisons with a column's least and greatest values, which a wrong bound would exclude, and the rows that they select."""
    columns = collections.defaultdict(list)
    for row in rows:
        for path, value in scalars(row):
            columns[path].append((value, position(row)))
    for path in r.sample(sorted(columns), FILTERS):
        is_float = isinstance(columns[path][0][0], float)
        # The readers differ on NaN, on infinity as a literal, and on whether -0 equals 0.
        values = sorted(value for value, _ in columns[path] if not is_float or 0 < abs(value) < float('inf'))
        if values:
            sign, value = r.choice([('=', values[0]), ('=', values[-1]), ('>=', values[-1]), ('<=', values[0]), ('>=', r.choice(values))])
            sign = '=' if is_float else sign
            yield path, sign, value, [at for each, at in columns[path] if COMPARISONS[sign][0](each, value)]


def quoted(name):
    return f'`{name}`'


def literal(value):
    if isinstance(value, str):
        return f"cast(x'{value.encode().hex()}' as string)"
    if isinstance(value, datetime.datetime):
        return f"{'timestamp' if value.tzinfo else 'timestamp_ntz'} '{value.isoformat()}'"
    if isinstance(value, datetime.date):
        return f"date '{value}'"
    return f'{value:f}BD' if isinstance(value, decimal.Decimal) else f'{value!r}D' if isinstance(value, float) else str(value)


def caught_up(catalog, topic, count):
    deadline = time.monotonic() + CATCH_UP_SECONDS
    while True:
        table = catalog.load_table(('topics', topic))
        snapshot = table.current_snapshot()
        if (snapshot and int(snapshot.summary['total-records']) >= count) or time.monotonic() > deadline:
            return table
        time.sleep(0.2)


def read_in_python(topic, table, rows, filters):
    lenient = functools.partial(without_empty, table.schema().as_struct())
    for way, source in ('by catalog', table), ('by file', table.metadata_location), ('by folder', table.location()):
        loaded = StaticTable.from_metadata(source) if isinstance(source, str) else source
        report(topic, 'PyIceberg', way, [*map(lenient, rows)], lambda: map(lenient, loaded.scan().to_arrow().to_pylist()))
        report(topic, 'polars', way, rows, lambda: polars.scan_iceberg(source).collect().to_arrow().to_pylist())
    # This decodes every bound of every file.
    entries = lambda: [entry for entry in table.inspect.entries().to_pylist() if entry['status'] != DELETED]
    report(topic, 'PyIceberg', 'manifests', [len(rows)], lambda: [sum(entry['data_file']['record_count'] for entry in entries())])
    for path, sign, value, expected in filters:
        compare, expression = COMPARISONS[sign]
        way = f"where {'.'.join(path)} {sign} {value!r}"
        report(topic, 'PyIceberg', way, expected, lambda: map(position, table.scan(expression('.'.join(path), value), ('_kafka',)).to_arrow().to_pylist()))
        column = functools.reduce(lambda outer, name: outer.struct.field(name), path[1:], polars.col(path[0]))
        report(topic, 'polars', way, expected, lambda: map(position, polars.scan_iceberg(table).filter(compare(column, value)).select('_kafka').collect().to_dicts()))


def without_zeros(type, value):
    """ClickHouse reads a null struct as one of nulls, and a null list or map as an empty one."""
    if value is None or type.is_primitive:
        return value
    if type.is_struct:
        members = {field.name: without_zeros(field.field_type, value.get(field.name)) for field in type.fields}
        return members if any(member is not None for member in members.values()) else None
    if isinstance(type, ListType):
        return [without_zeros(type.element_type, item) for item in value] or None
    return [(key, without_zeros(type.value_type, item)) for key, item in value] or None


def as_typed(type, value):
    """ClickHouse has one type for text and bytes, and gives every time a zone."""
    if value is None:
        return None
    if type.is_primitive:
        return value.decode() if str(type) == 'string' else value.replace(tzinfo=None) if str(type) == 'timestamp' else value
    if type.is_struct:
        return {field.name: as_typed(field.field_type, value[field.name]) for field in type.fields}
    if isinstance(type, ListType):
        return [as_typed(type.element_type, item) for item in value]
    return [(as_typed(type.key_type, key), as_typed(type.value_type, item)) for key, item in value]


def read_in_clickhouse(topic, table, rows, filters):
    """Its catalog client knows only tables in S3, so it opens the folder."""
    source = f"icebergLocal('{table.location().removeprefix('file://')}/')"
    settings = "output_format_arrow_string_as_string = 0, session_timezone = 'UTC'"
    select = lambda sql: pyarrow.ipc.open_file(chdb.query(f'{sql} settings {settings}', 'Arrow').bytes()).read_all().to_pylist()
    struct = table.schema().as_struct()
    lenient = functools.partial(without_zeros, struct)
    report(topic, 'ClickHouse', 'by folder', [*map(lenient, rows)], lambda: [lenient(as_typed(struct, row)) for row in select(f'select * from {source}')])
    for path, sign, value, expected in filters:
        column = '.'.join(map(quoted, path))
        condition = f'{column} {sign} {clickhouse_literal(value)}'
        report(topic, 'ClickHouse', f'where {condition}', expected, lambda: select(f'select _kafka.partition as partition, _kafka.offset as offset from {source} where {condition}'))


def clickhouse_literal(value):
    if isinstance(value, str):
        return f"unhex('{value.encode().hex()}')"
    if isinstance(value, datetime.datetime):
        return f"fromUnixTimestamp64Micro({(value.replace(tzinfo=EPOCH.tzinfo) - EPOCH) // datetime.timedelta(microseconds=1)}, 'UTC')"
    if isinstance(value, datetime.date):
        return f"toDate32('{value}')"
    return f"toDecimal128('{value:f}', 2)" if isinstance(value, decimal.Decimal) else repr(value)


def spark_queries(topic, table, rows, filters):
    name = f'tidelog.topics.{topic}'
    yield 'by catalog', f'select * from {name}', rows
    yield 'by folder', 'select * from by_path', rows
    # Spark reads these through another, vectorized reader.
    flat = [field.name for field in table.schema().fields if field.field_type.is_primitive]
    yield 'flat columns', f"select {', '.join(map(quoted, flat))} from {name}", [{each: row.get(each) for each in flat} for row in rows]
    conditions = [f"{'.'.join(map(quoted, path))} {sign} {literal(value)}" for path, sign, value, _ in filters]
    selects = [f'select {at} as filter, _kafka.partition, _kafka.offset from {name} where {each}' for at, each in enumerate(conditions)]
    expected = [{'filter': at, **found} for at, (*_, selected) in enumerate(filters) for found in selected]
    yield f'where {conditions}', ' union all '.join(selects), expected


def main():
    catalog = RestCatalog('tidelog', uri=site['catalog'])
    assert {name for _, name in catalog.list_tables('topics')} == set(site['topics'])
    queries = []
    for topic, rows in consume().items():
        table = caught_up(catalog, topic, len(rows))
        filters = list(filters_of(sorted(rows, key=lambda row: [*position(row).values()]), random.Random(f"{site['seed']} {topic}")))
        read_in_python(topic, table, rows, filters)
        read_in_clickhouse(topic, table, rows, filters)
        queries += [(topic, table.location(), *query) for query in spark_queries(topic, table, rows, filters)]
    folders = [site_file.with_name(f'spark-{at}') for at in range(len(queries))]
    lines = ''.join(f'{folder}\t{location}\t{sql}\n' for folder, (_, location, _, sql, _) in zip(folders, queries))
    env = os.environ | {'SPARK_LOCAL_IP': '127.0.0.1', 'SPARK_LOCAL_HOSTNAME': 'localhost'}
    spark = subprocess.run(site['spark'], input=lines, text=True, capture_output=True, cwd=site_file.parent, env=env)
    assert spark.returncode == 0, spark.stderr[-6000:]
    for folder, (topic, _, way, _, expected) in zip(folders, queries):
        report(topic, 'Spark', way, expected, lambda: pyarrow.parquet.read_table(folder).to_pylist())


main()
