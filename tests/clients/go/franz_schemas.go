package main

import (
	"context"
	"encoding/hex"
	"encoding/json"
	"errors"

	"github.com/twmb/franz-go/pkg/sr"
)

// franzEncode frames a value of a JSON schema: franz-go brings no codecs of its own.
func franzEncode(arguments []string) error {
	client, subject, schema := registryArguments(arguments)
	entry, err := client.CreateSchema(context.Background(), subject, schema)
	if err != nil {
		return err
	}
	var serde sr.Serde
	serde.Register(entry.ID, json.RawMessage{}, sr.EncodeFn(json.Marshal))
	say(map[string]string{"hex": hex.EncodeToString(serde.MustEncode(json.RawMessage(arguments[3])))})
	return nil
}

func franzManage(arguments []string) error {
	client, subject, schema := registryArguments(arguments)
	ctx, other, seen := context.Background(), sr.Schema{Schema: `"int"`}, map[string]any{}
	entry := must(client.CreateSchema(ctx, subject, schema))
	seen["found"] = must(client.LookupSchema(ctx, subject, must(client.SchemaByID(ctx, entry.ID)))).Version
	seen["unset level"] = errorCode(client.Compatibility(ctx, subject)[0].Err)
	seen["compatible"] = must(client.CheckCompatibility(sr.WithParams(ctx, sr.Verbose), subject, -1, other)).Is
	_, err := client.CreateSchema(ctx, subject, other)
	seen["incompatible"] = errorCode(err)
	_, err = client.DeleteSubject(ctx, schema.References[0].Subject, sr.SoftDelete)
	seen["referenced"] = errorCode(err)

	level := client.SetCompatibility(ctx, sr.SetCompatibility{Level: sr.CompatNone}, subject)[0]
	seen["level"] = must(level.Level, level.Err)
	mode := client.SetMode(ctx, sr.ModeReadOnly, subject)[0]
	seen["mode"] = must(mode.Mode, mode.Err)
	_, err = client.CreateSchema(ctx, subject, other)
	seen["read-only"] = errorCode(err)
	if err := client.ResetMode(ctx, subject)[0].Err; err != nil {
		return err
	}
	seen["next"] = must(client.CreateSchema(ctx, subject, other)).Version
	seen["id in context"] = must(client.CreateSchema(sr.InContext(ctx, "."+subject), "s", other)).ID
	if err := client.ResetCompatibility(ctx, subject)[0].Err; err != nil {
		return err
	}

	seen["deleted"] = must(client.DeleteSubject(ctx, subject, sr.SoftDelete))
	seen["kept"] = must(client.SubjectVersions(sr.WithParams(ctx, sr.ShowDeleted), subject))
	seen["removed"] = must(client.DeleteSubject(ctx, subject, sr.HardDelete))
	say(seen)
	return nil
}

func registryArguments(arguments []string) (client *sr.Client, subject string, schema sr.Schema) {
	err := json.Unmarshal([]byte(arguments[2]), &schema)
	return must(sr.NewClient(sr.URLs(arguments[0]))), arguments[1], must(schema, err)
}

// errorCode is that of a refusal, or 0 after a success.
func errorCode(err error) int {
	if refusal, ok := errors.AsType[*sr.ResponseError](err); ok {
		return refusal.ErrorCode
	}
	return must(0, err)
}

func must[T any](value T, err error) T {
	if err != nil {
		say(map[string]string{"error": err.Error()})
		panic(err)
	}
	return value
}
