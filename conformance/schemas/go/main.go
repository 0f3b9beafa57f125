// The serializers of confluent-kafka-go. ../clients.test.ts describes the requests.
package main

import (
	"encoding/json"
	"fmt"
	"os"

	"github.com/confluentinc/confluent-kafka-go/v2/schemaregistry"
	"github.com/confluentinc/confluent-kafka-go/v2/schemaregistry/serde"
	"github.com/confluentinc/confluent-kafka-go/v2/schemaregistry/serde/avrov2"
	"github.com/confluentinc/confluent-kafka-go/v2/schemaregistry/serde/jsonschema"
	"github.com/confluentinc/confluent-kafka-go/v2/schemaregistry/serde/protobuf"
	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protodesc"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/types/descriptorpb"
	"google.golang.org/protobuf/types/dynamicpb"
)

type request struct {
	URL, Topic, Type, Schema string
	References               []schemaregistry.Reference
	Descriptors, Record      []byte
	Value                    map[string]any
	MayRegister              bool
}

func main() {
	var requests []request
	check(json.NewDecoder(os.Stdin).Decode(&requests))
	for _, r := range requests {
		check(json.NewEncoder(os.Stdout).Encode(respond(r)))
	}
}

func respond(r request) (response map[string]any) {
	defer func() {
		if failure := recover(); failure != nil {
			response = map[string]any{"error": fmt.Sprint(failure)}
		}
	}()
	client := must(schemaregistry.NewClient(schemaregistry.NewConfig(r.URL)))
	if r.Record != nil {
		return map[string]any{"result": read(r, client)}
	}
	return map[string]any{"result": must(write(r, client))}
}

func write(r request, client schemaregistry.Client) ([]byte, error) {
	if r.Type == "PROTOBUF" {
		config := protobuf.NewSerializerConfig()
		config.AutoRegisterSchemas = r.MayRegister
		order := newOrder(r)
		check(protojson.Unmarshal(must(json.Marshal(r.Value)), order))
		return must(protobuf.NewSerializer(client, serde.ValueSerde, config)).Serialize(r.Topic, order)
	}
	idOf := client.GetID
	if r.MayRegister {
		idOf = client.Register
	}
	schema := schemaregistry.SchemaInfo{Schema: r.Schema, SchemaType: r.Type, References: r.References}
	id := must(idOf(r.Topic+"-value", schema, false))
	if r.Type == "AVRO" {
		config := avrov2.NewSerializerConfig()
		config.AutoRegisterSchemas, config.UseSchemaID = false, id
		return must(avrov2.NewSerializer(client, serde.ValueSerde, config)).Serialize(r.Topic, &r.Value)
	}
	config := jsonschema.NewSerializerConfig()
	config.AutoRegisterSchemas, config.UseSchemaID, config.EnableValidation = false, id, true
	return must(jsonschema.NewSerializer(client, serde.ValueSerde, config)).Serialize(r.Topic, &r.Value)
}

func read(r request, client schemaregistry.Client) (value map[string]any) {
	switch r.Type {
	case "AVRO":
		config := avrov2.NewDeserializerConfig()
		check(must(avrov2.NewDeserializer(client, serde.ValueSerde, config)).DeserializeInto(r.Topic, r.Record, &value))
	case "JSON":
		config := jsonschema.NewDeserializerConfig()
		config.EnableValidation = true
		check(must(jsonschema.NewDeserializer(client, serde.ValueSerde, config)).DeserializeInto(r.Topic, r.Record, &value))
	default:
		deserializer := must(protobuf.NewDeserializer(client, serde.ValueSerde, protobuf.NewDeserializerConfig()))
		check(deserializer.ProtoRegistry.RegisterMessage(newOrder(r).Type()))
		order := must(deserializer.Deserialize(r.Topic, r.Record)).(proto.Message)
		check(json.Unmarshal(must(protojson.Marshal(order)), &value))
	}
	return value
}

func newOrder(r request) *dynamicpb.Message {
	var set descriptorpb.FileDescriptorSet
	check(proto.Unmarshal(r.Descriptors, &set))
	order := must(must(protodesc.NewFiles(&set)).FindDescriptorByName(protoreflect.FullName(r.Topic + ".Order")))
	return dynamicpb.NewMessage(order.(protoreflect.MessageDescriptor))
}

func check(err error) {
	if err != nil {
		panic(err)
	}
}

func must[T any](value T, err error) T {
	check(err)
	return value
}
