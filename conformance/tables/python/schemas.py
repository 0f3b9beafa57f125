"""Random schemas in several versions, their records, and the rows that docs/table-columns.md promises for those.

A type is a pair: ('scalar', name), ('struct', fields), ('list', type) or ('map', type).
"""

import base64
import datetime
import decimal
import io
import json
import struct
import uuid
from dataclasses import dataclass, replace

import fastavro
from google.protobuf import descriptor_pb2, descriptor_pool, message_factory, timestamp_pb2

VERSIONS = 3
EPOCH = datetime.datetime(1970, 1, 1, tzinfo=datetime.timezone.utc)
decimal.getcontext().prec = 80


@dataclass(frozen=True)
class Field:
    number: int
    name: str
    type: tuple
    former: tuple = ()
    # The suffix of the column's name, after a change to a type that the first column cannot hold.
    suffix: str = ''
    is_fixed: bool = False


def integer(bits, signed=True):
    low, high = (-(2 ** (bits - 1)), 2 ** (bits - 1) - 1) if signed else (0, 2**bits - 1)
    return lambda r: r.choice([low, high, 0, r.randint(low, high), r.randint(low, high) >> r.randrange(bits)])


def text(r):
    # The common prefix is longer than a column's stored bound.
    return r.choice(['', 'a-long-common-start-of-thirty-1']) + ''.join(r.choices('az\x00\x7fé\ud7ff\uffff🌊', k=r.randrange(6)))


def double(r):
    return r.choice([0.0, -0.0, float('inf'), r.random(), r.uniform(-1e30, 1e30)]) if r.random() > 0.003 else float('nan')


def single(r):
    return struct.unpack('f', struct.pack('f', double(r)))[0]


def decimal_of(precision):
    return lambda r: decimal.Decimal(r.randint(1 - 10**precision, 10**precision - 1)).scaleb(-2)


def instant(r):
    return EPOCH + datetime.timedelta(milliseconds=r.randint(-(10**13), 10**14))


def boolean(r):
    return r.random() < 0.5


def binary(r):
    return r.randbytes(r.randrange(5))


def with_nanos(nanos):
    return {'time': EPOCH + datetime.timedelta(microseconds=nanos // 1000), 'nanos': nanos % 1000}


class Format:
    """The versions of one topic's schema."""

    type_name = 'Row'
    promotions = {}
    odd_names = {'odd': 'odd', 'ODD': 'ODD_2', '_file': '_file_2'}
    can_rename = True
    has_nested_lists = True
    # The scalar that has a second column for its nanoseconds.
    nanos = None

    def __init__(self, r):
        self.r = r
        self.numbers = 0
        # A table without lists and maps takes another path in some readers.
        depth = r.choice([0, 2, 3])
        self.versions = [('struct', [self.field(('scalar', name)) for name in self.scalars] + self.struct(depth, 6)[1])]
        # The names of the columns by field number, where they differ from those of the first version.
        self.names = {}
        for name, column in self.odd_names.items():
            self.versions[0][1].append(replace(self.field(('scalar', 'string')), name=name, is_fixed=True))
            self.names[self.numbers] = column
        while len(self.versions) < VERSIONS:
            self.versions.append(self.evolved(self.versions[-1], depth))

    def field(self, type):
        self.numbers += 1
        return Field(self.numbers, f'f{self.numbers}', type)

    def struct(self, depth, count):
        return 'struct', [self.field(self.type(depth)) for _ in range(count)]

    def type(self, depth, kinds=('scalar', 'struct', 'list', 'map')):
        kind = self.r.choice(kinds) if depth > 0 else 'scalar'
        if kind == 'scalar':
            return kind, self.r.choice(list(self.scalars))
        if kind == 'struct':
            return self.struct(depth - 1, self.r.randint(1, 3))
        return kind, self.type(depth - 1, kinds if self.has_nested_lists else ('scalar', 'struct'))

    def evolved(self, type, depth):
        kind, inner = type
        if kind == 'scalar':
            return kind, self.promotions.get(inner, inner) if self.r.random() < 0.5 else inner
        if kind != 'struct':
            return kind, self.evolved(inner, depth - 1)
        fields = [self.changed(field, depth - 1) for field in inner if self.r.random() > 0.1]
        if not fields or self.r.random() < 0.6:
            fields.insert(self.r.randint(0, len(fields)), self.field(self.type(depth)))
        return kind, fields

    def changed(self, field, depth):
        chance = self.r.random()
        if field.is_fixed:
            return field
        # The column of a union is a struct already.
        if chance < 0.1 and field.type[0] == 'scalar' and field.type[1] != 'union' and not field.former:
            return replace(field, type=self.struct(0, 1), suffix='_2', is_fixed=True)
        if chance < 0.3 and self.can_rename:
            field = replace(field, name=field.name + 'x', former=(*field.former, field.name))
            self.names[field.number] = field.name
        return replace(field, type=self.evolved(field.type, depth))

    def value(self, r, type, may_be_null=True):
        kind, inner = type
        if may_be_null and r.random() < 0.15:
            return None
        if kind == 'scalar':
            return self.scalars[inner](r)
        if kind == 'struct':
            return {field.name: self.value(r, field.type) for field in inner}
        items = [self.value(r, inner, self.has_nested_lists) for _ in range(r.randrange(3))]
        return items if kind == 'list' else {text(r): item for item in items}

    def record(self, r, version):
        return self.encode(version, self.value(r, self.versions[version], False))

    def row(self, version, data):
        return self.columns(self.versions[version], self.decode(version, data))

    def columns(self, type, value):
        kind, inner = type
        if value is None:
            return None
        if kind == 'scalar':
            return self.scalar(inner, value)
        if kind == 'list':
            return [self.columns(inner, item) for item in value]
        if kind == 'map':
            return [(key, self.columns(inner, value[key])) for key in value]
        row = {}
        for field in inner:
            name = self.names.get(field.number, field.name) + field.suffix
            row[name] = self.columns(field.type, self.member(value, field))
            if field.type == ('scalar', self.nanos) and row[name]:
                row[name], row[name + '_nanos'] = row[name]['time'], row[name]['nanos']
        return row

    def member(self, value, field):
        return value[field.name]

    def scalar(self, name, value):
        return value


class Avro(Format):
    name = 'AVRO'
    nanos = 'timestamp-nanos'
    promotions = {'int': 'long', 'float': 'double', 'decimal5': 'decimal12', 'decimal12': 'decimal30'}
    scalars = {
        'boolean': boolean,
        'int': integer(32),
        'long': integer(64),
        'float': single,
        'double': double,
        'string': text,
        'bytes': binary,
        'enum': lambda r: r.choice('AB'),
        'union': lambda r: r.choice([integer(64), text])(r),
        'uuid': lambda r: uuid.UUID(int=r.getrandbits(128)),
        'date': lambda r: instant(r).date(),
        'time-micros': lambda r: instant(r).time(),
        'timestamp-millis': instant,
        'local-timestamp-micros': lambda r: instant(r).replace(tzinfo=None),
        'timestamp-nanos': integer(64),
        **{f'decimal{precision}': decimal_of(precision) for precision in (5, 12, 30)},
    }

    def schema(self, version):
        return json.dumps(self.schema_of(self.versions[version], 'Row'))

    def schema_of(self, type, name):
        kind, inner = type

        def nullable(type, name):
            return ['null', 'long', 'string'] if type == ('scalar', 'union') else ['null', self.schema_of(type, name)]

        if kind == 'struct':
            fields = [{'name': f.name, 'aliases': f.former, 'type': nullable(f.type, f'T{f.number}')} for f in inner]
            return {'type': 'record', 'name': name, 'fields': fields}
        if kind != 'scalar':
            return {'type': 'array', 'items': nullable(inner, name)} if kind == 'list' else {'type': 'map', 'values': nullable(inner, name)}
        if inner == 'enum':
            return {'type': 'enum', 'name': name, 'symbols': ['A', 'B']}
        if inner.startswith('decimal'):
            return {'type': 'bytes', 'logicalType': 'decimal', 'precision': int(inner[7:]), 'scale': 2}
        base = {'uuid': 'string', 'date': 'int'}.get(inner, 'long' if '-' in inner else None)
        return {'type': base, 'logicalType': inner} if base else inner

    def encode(self, version, value):
        data = io.BytesIO()
        fastavro.schemaless_writer(data, json.loads(self.schema(version)), value)
        return data.getvalue()

    def decode(self, version, data):
        stream = io.BytesIO(data)
        value = fastavro.schemaless_reader(stream, json.loads(self.schema(version)))
        if stream.read():
            raise ValueError('bytes follow the record')
        return value

    def scalar(self, name, value):
        if name == 'union':
            return {'string' if isinstance(value, str) else 'long': value}
        if name == 'time-micros':
            return value.isoformat('microseconds')
        return str(value) if name == 'uuid' else with_nanos(value) if name == self.nanos else value


class Protobuf(Format):
    name = 'PROTOBUF'
    nanos = 'timestamp'
    has_nested_lists = False
    promotions = {'int32': 'int64', 'sint32': 'sint64'}
    scalars = {
        'bool': boolean,
        **{f'{kind}{bits}': integer(bits) for kind in ('int', 'sint', 'sfixed') for bits in (32, 64)},
        **{f'{kind}{bits}': integer(bits, False) for kind in ('uint', 'fixed') for bits in (32, 64)},
        'float': single,
        'double': double,
        'string': text,
        'bytes': binary,
        'enum': lambda r: r.choice([0, 1, -7]),
        'timestamp': lambda r: {'seconds': r.randint(-(10**10), 10**11), 'nanos': r.randrange(10**9)},
    }

    def __init__(self, r):
        super().__init__(r)
        self.files = [self.file_of(version) for version in self.versions]
        self.classes = []
        for file in self.files:
            pool = descriptor_pool.DescriptorPool()
            pool.AddSerializedFile(timestamp_pb2.DESCRIPTOR.serialized_pb)
            pool.Add(file)
            self.classes.append(message_factory.GetMessageClass(pool.FindMessageTypeByName('Row')))

    def file_of(self, root):
        file = descriptor_pb2.FileDescriptorProto(name='row.proto', syntax='proto3', dependency=['google/protobuf/timestamp.proto'])
        file.enum_type.add(name='State', value=[{'name': 'A', 'number': 0}, {'name': 'B', 'number': 1}])

        def typed(type, name):
            kind, inner = type
            if kind == 'struct':
                add_message(name, inner)
                return {'type': 'TYPE_MESSAGE', 'type_name': f'.{name}'}
            named = {'enum': ('TYPE_ENUM', '.State'), 'timestamp': ('TYPE_MESSAGE', '.google.protobuf.Timestamp')}
            return dict(zip(('type', 'type_name'), named.get(inner, (f'TYPE_{inner.upper()}',))))

        def add_message(name, fields):
            message = file.message_type.add(name=name)
            for field in fields:
                kind, inner = field.type
                is_repeated = kind in ('list', 'map')
                attributes = typed(inner if is_repeated else field.type, f'T{field.number}')
                if kind == 'map':
                    entry = message.nested_type.add(name=f'{field.name.capitalize()}Entry', options={'map_entry': True})
                    entry.field.add(name='key', number=1, label='LABEL_OPTIONAL', type='TYPE_STRING')
                    entry.field.add(name='value', number=2, label='LABEL_OPTIONAL', **attributes)
                    attributes = {'type': 'TYPE_MESSAGE', 'type_name': f'.{name}.{entry.name}'}
                message.field.add(name=field.name, number=field.number, label=3 if is_repeated else 1, **attributes)

        add_message('Row', root[1])
        return file

    def schema(self, version):
        return base64.b64encode(self.files[version].SerializeToString()).decode()

    def encode(self, version, value):
        return b'\0' + self.classes[version](**value).SerializeToString(deterministic=True)

    def decode(self, version, data):
        return self.classes[version].FromString(data[1:])

    def member(self, value, field):
        is_absent = value.DESCRIPTOR.fields_by_name[field.name].has_presence and not value.HasField(field.name)
        return None if is_absent else getattr(value, field.name)

    def scalar(self, name, value):
        if name == 'enum':
            return {0: 'A', 1: 'B'}.get(value, str(value))
        if name in ('uint64', 'fixed64'):
            return decimal.Decimal(value)
        return with_nanos(value.seconds * 10**9 + value.nanos) if name == self.nanos else value


class Json(Format):
    name = 'JSON'
    type_name = None
    can_rename = False
    odd_names = Format.odd_names | {'_kafka.offset': '_kafka_offset', '1 é': '1_é'}
    scalars = {
        'boolean': boolean,
        'integer': integer(64),
        'number': lambda r: r.uniform(-1, 1) * 10.0 ** r.randint(-300, 300),
        'string': text,
        'object': lambda r: {text(r): [r.getrandbits(80)]},
    }

    def schema(self, version):
        return json.dumps(self.schema_of(self.versions[version]))

    def schema_of(self, type):
        kind, inner = type
        if kind == 'struct':
            return {'type': ['object', 'null'], 'properties': {field.name: self.schema_of(field.type) for field in inner}}
        if kind == 'scalar':
            return {'type': [inner, 'null']}
        name, keyword = ('array', 'items') if kind == 'list' else ('object', 'additionalProperties')
        return {'anyOf': [{'type': 'null'}, {'type': name, keyword: self.schema_of(inner)}]}

    def columns(self, type, value):
        return super().columns(('scalar', 'object') if self.is_open(type) else type, value)

    def is_open(self, type):
        """An open object is JSON text, and so is a map of such values."""
        return type == ('scalar', 'object') or (type[0] == 'map' and self.is_open(type[1]))

    def encode(self, version, value):
        return json.dumps(value).encode()

    def decode(self, version, data):
        return json.loads(data)

    def scalar(self, name, value):
        return json.dumps(value) if name == 'object' else value
