// The registry client of franz-go; see ../lib/registry.py.
package main

import (
	"context"
	"encoding/hex"
	"encoding/json"
	"log"
	"os"

	"github.com/hamba/avro/v2"
	"github.com/twmb/franz-go/pkg/sr"
)

type order struct {
	Item  string `avro:"item" json:"item"`
	Count int    `avro:"count" json:"count"`
}

type job struct {
	Topic, Format, Schema, Hex string
	Value                      order
}

func must[T any](value T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return value
}

// CreateSchema also asks which versions have the id, and reads the one of its subject.
func write(client *sr.Client, job job) string {
	schema := sr.Schema{Schema: job.Schema, Type: sr.TypeJSON}
	body := must(json.Marshal(job.Value))
	if job.Format == "AVRO" {
		schema.Type = sr.TypeAvro
		body = must(avro.Marshal(avro.MustParse(job.Schema), job.Value))
	}
	created := must(client.CreateSchema(context.Background(), job.Topic+"-value", schema))
	prefix := must(new(sr.ConfluentHeader).AppendEncode(nil, created.ID, nil))
	return hex.EncodeToString(append(prefix, body...))
}

func read(client *sr.Client, job job) (value order) {
	id, body, err := new(sr.ConfluentHeader).DecodeID(must(hex.DecodeString(job.Hex)))
	schema := must(client.SchemaByID(context.Background(), must(id, err)))
	if schema.Type == sr.TypeAvro {
		err = avro.Unmarshal(avro.MustParse(schema.Schema), body, &value)
	} else {
		err = json.Unmarshal(body, &value)
	}
	return must(value, err)
}

func main() {
	client := must(sr.NewClient(sr.URLs(os.Args[1])))
	var jobs []job
	must(0, json.NewDecoder(os.Stdin).Decode(&jobs))
	var answers []any
	for _, job := range jobs {
		if os.Args[2] == "write" {
			answers = append(answers, write(client, job))
		} else {
			answers = append(answers, read(client, job))
		}
	}
	must(0, json.NewEncoder(os.Stdout).Encode(answers))
}
