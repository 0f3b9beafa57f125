/** The files that clients import without registering them. Only the names, numbers and types of their fields matter here. */
import protobufjs from 'protobufjs'
import { bundledJson, type File } from './descriptor.ts'
import { fileOf, parseText } from './from-text.ts'
import { outlineOf } from './outline.ts'

const numbered = (members: string, first: number) =>
  members
    .split(', ')
    .map((each, index) => `${each} = ${first + index};`)
    .join(' ')
const message = (name: string, fields: string, more = '') => `message ${name} { ${numbered(fields, 1)} ${more} }`
const enumeration = (name: string, values: string) => `enum ${name} { ${numbered(values, 0)} }`
const uses = (name: string) => `import "google/protobuf/${name}.proto";`
const meta = (kind: string, name: string) => `extend google.protobuf.${kind}Options { Meta ${name}_meta = 1088; }`

const date = 'int32 year, int32 month, int32 day'
const time = 'int32 hours, int32 minutes, int32 seconds, int32 nanos'

/** By path. The folder is the package. */
const definitions: Readonly<Record<string, readonly string[]>> = {
  'confluent/meta': [
    message('Meta', 'string doc, map<string,string> params, repeated string tags, repeated Rule rules'),
    message('Rule', 'string name, string doc, string expr, string sql'),
    ...['File', 'Message', 'Field', 'Enum'].map(kind => meta(kind, kind.toLowerCase())),
    meta('EnumValue', 'enum_value'),
  ],
  'confluent/type/decimal': [message('Decimal', 'bytes value, uint32 precision, int32 scale')],
  'confluent/type/variant': [message('Variant', 'bytes metadata, bytes value')],
  // The JavaScript and Go clients have the file under this name.
  'confluent/types/decimal': ['import public "confluent/type/decimal.proto";'],
  'google/type/calendar_period': [
    enumeration('CalendarPeriod', 'CALENDAR_PERIOD_UNSPECIFIED, DAY, WEEK, FORTNIGHT, MONTH, QUARTER, HALF, YEAR'),
  ],
  'google/type/color': [
    uses('wrappers'),
    message('Color', 'float red, float green, float blue, protobuf.FloatValue alpha'),
  ],
  'google/type/date': [message('Date', date)],
  'google/type/datetime': [
    uses('duration'),
    message(
      'DateTime',
      `${date}, ${time}`,
      'oneof time_offset { protobuf.Duration utc_offset = 8; TimeZone time_zone = 9; }',
    ),
    message('TimeZone', 'string id, string version'),
  ],
  'google/type/dayofweek': [
    enumeration('DayOfWeek', 'DAY_OF_WEEK_UNSPECIFIED, MONDAY, TUESDAY, WEDNESDAY, THURSDAY, FRIDAY, SATURDAY, SUNDAY'),
  ],
  'google/type/decimal': [message('Decimal', 'string value')],
  'google/type/expr': [message('Expr', 'string expression, string title, string description, string location')],
  'google/type/fraction': [message('Fraction', 'int64 numerator, int64 denominator')],
  'google/type/interval': [
    uses('timestamp'),
    message('Interval', 'protobuf.Timestamp start_time, protobuf.Timestamp end_time'),
  ],
  'google/type/latlng': [message('LatLng', 'double latitude, double longitude')],
  'google/type/localized_text': [message('LocalizedText', 'string text, string language_code')],
  'google/type/money': [message('Money', 'string currency_code, int64 units, int32 nanos')],
  'google/type/month': [
    enumeration(
      'Month',
      'MONTH_UNSPECIFIED, JANUARY, FEBRUARY, MARCH, APRIL, MAY, JUNE, JULY, AUGUST, SEPTEMBER, OCTOBER, NOVEMBER, DECEMBER',
    ),
  ],
  'google/type/phone_number': [
    `message PhoneNumber { ${message('ShortCode', 'string region_code, string number')}`,
    'oneof kind { string e164_number = 1; ShortCode short_code = 2; } string extension = 3; }',
  ],
  'google/type/postal_address': [
    message(
      'PostalAddress',
      'int32 revision, string region_code, string language_code, string postal_code, string sorting_code, ' +
        'string administrative_area, string locality, string sublocality, repeated string address_lines, ' +
        'repeated string recipients, string organization',
    ),
  ],
  'google/type/quaternion': [message('Quaternion', 'double x, double y, double z, double w')],
  'google/type/timeofday': [message('TimeOfDay', time)],
  // These define only options for generated code, which are kept as written.
  'google/protobuf/cpp_features': [],
  'google/protobuf/go_features': [],
  'google/protobuf/java_features': [],
}

/** The library's files that are not in `common`, each with what precedes its definitions. */
const bundled = [
  ['descriptor', 'syntax = "proto2";'],
  ['source_context', ''],
  ['type', uses('any') + uses('source_context')],
  ['api', uses('type')],
] as const

export function builtInFile(path: string): File | undefined {
  const [, key = '', folder] = /^((.+)\/\w+)\.proto$/.exec(path) ?? []
  if (folder === undefined) return undefined
  const header = `syntax = "proto3"; package ${folder.replace('/', '.')};`
  if (definitions[key]) return parseText(header + definitions[key].join('\n'))
  const [name, preamble = ''] = bundled.find(([name]) => key === `google/protobuf/${name}`) ?? []
  const json = name ? bundledJson(name) : protobufjs.common.get(path)
  if (!json) return undefined
  const root = new protobufjs.Root()
  root.addJSON(json.nested!)
  return fileOf(root.define('google.protobuf'), outlineOf(header + preamble))
}
