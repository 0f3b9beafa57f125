/** `.proto` files with every construct of the language, by path. A file imports only those before it. */
export const protoSamples: Readonly<Record<string, string>> = {
  'rules.proto': `syntax = "proto3";
package rules;
import "google/protobuf/descriptor.proto";
message Rule { int64 min = 1; repeated string in = 2; Rule inner = 3; map<string, double> weights = 4; Level level = 5; repeated sint32 steps = 6; }
enum Level { LOW = 0; HIGH = 1; }
extend google.protobuf.FieldOptions { Rule rule = 50001; repeated string tag = 50002; optional float share = 50003; }
extend google.protobuf.MessageOptions { fixed64 stamp = 50001; }
extend google.protobuf.EnumValueOptions { bytes code = 50001; }
extend google.protobuf.OneofOptions { bool needed = 50001; }
`,
  'order.proto': String.raw`// An order; with "quotes", {braces} and [brackets].
syntax = 'proto3';
package shop.v1;
import "google/protobuf/timestamp.proto";
import public "rules.proto";
import "google/protobuf/api.proto";
import "google/protobuf/struct.proto";
option java_package = "com." /* joined */ 'shop';
option go_package = "example.com//shop;shop";
option optimize_for = CODE_SIZE;
enum State { option allow_alias = true; NEW = 0; FRESH = 0 [deprecated = true]; GONE = -1 [(rules.code) = "\xff\0"]; reserved 5 to 7, 100 to max; reserved "OLD"; };
message Order {
  option (rules.stamp) = 18446744073709551615;
  message Before { enum State { INNER = 0; } State state = 1; v1.State outer = 2; }
  optional string note = 9 [json_name = "remark", (rules.tag) = "b", (rules.tag) = "é\n\"\\"];
  map<string, Line> lines_by_sku = 2;
  message Line { sint64 count = 1 [(rules.rule).min = -9223372036854775808, (rules.rule).inner.level = HIGH]; }
  map<int64, State> x_2y = 0x10;
  oneof payment { option (rules.needed) = true; string card = 4; .shop.v1.Order.Line voucher = 3; }
  repeated int32 sizes = 5 [packed = false, (rules.share) = 1e-3];
  google.protobuf.Timestamp at = 6 [(rules.rule) = { in: ["a", "b"]; inner < min: 1 > weights { key: "z" value: -inf } weights: [{ key: "a", value: .5 }] steps: [-1, 2] }];
  google.protobuf.Api api = 7;
  google.protobuf.Struct message = 8;
  string option = 10; bool constructor = 11; optional int32 toString = 12;
  message After {}
  reserved 20, 30 to 40, 1000 to max;
  reserved "gone", "lost";
}
message Another { Order.Line line = 1; }
service Shop {
  option deprecated = true;
  rpc Place(Order) returns (stream Another);
  rpc Watch(stream Order) returns (Another) { option idempotency_level = IDEMPOTENT; }
}
`,
  'legacy.proto': String.raw`
message Legacy {
  required int64 id = 1 [default = -9223372036854775807];
  optional uint32 mask = 2 [default = 0xFF];
  optional int32 mode = 3 [default = 0755];
  optional string text = 4 [default = "it's \"é\"\t\u00e9"];
  optional bytes raw = 5 [default = "\001\xfe'\n"];
  optional string empty = 6 [default = ""];
  optional float ratio = 7 [default = 0.10];
  optional double far = 8 [default = -inf];
  optional Kind kind = 9 [default = TWO];
  optional bool on = 10 [default = true];
  message First {}
  repeated group SearchResult = 11 [deprecated = true] { required string url = 1 [default = "a"]; }
  oneof choice { int32 number = 12; First pick = 13; }
  map<bool, bytes> flags = 14;
  enum Kind { ONE = 1; TWO = 2; }
  extensions 100 to 199, 500;
  extend Legacy { optional Kind inner = 101; }
}
extend Legacy { repeated int32 extra = 100 [packed = true]; optional group More = 102 {} }
message Last { optional int32 Legacy = 1; extend .late.Legacy { optional Last last = 103; } }
package late;
`,
  'edition.proto': `edition = "2023";
package next;
option features.field_presence = IMPLICIT;
message Next {
  int32 id = 1 [features.field_presence = LEGACY_REQUIRED];
  Next next = 2 [features.message_encoding = DELIMITED];
  reserved gone;
}
`,
}
