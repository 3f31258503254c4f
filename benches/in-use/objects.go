package main

import (
	"fmt"
	"math/rand/v2"
	"strconv"
)

// Objects of one workload, such as the pods of a Deployment. They share their specification.
const replicas = 50

var nameParts = []string{
	"admin", "agent", "alert", "backup", "broker", "build", "client", "cloud", "cron", "debug", "egress", "export",
	"filter", "graph", "health", "image", "import", "limit", "locale", "merge", "mirror", "notify", "parser", "policy",
	"region", "render", "replica", "retry", "scale", "schema", "secret", "shard", "socket", "table", "tenant", "upload",
}

// objectText builds a value from two sources: one that all objects of a workload share, and one of this write alone.
type objectText struct {
	bytes       []byte
	shared, own *rand.Rand
}

func (t *objectText) add(parts ...string) {
	for _, part := range parts {
		t.bytes = append(t.bytes, part...)
	}
}

func (t *objectText) name() string {
	return nameParts[t.shared.IntN(len(nameParts))] + "-" + nameParts[t.shared.IntN(len(nameParts))]
}

// id adds 16 hexadecimal digits for each word.
func (t *objectText) id(source *rand.Rand, words int) {
	for range words {
		t.bytes = strconv.AppendUint(t.bytes, source.Uint64()|1<<63, 16)
	}
}

// container adds the specification of a container, its managed fields, and its status.
func (t *objectText) container() {
	name, variables := t.name(), make([]string, 7)
	t.add("\x12\x0f", name, "\x12\x52images.example/", t.name(), "@sha256:")
	t.id(t.shared, 4)
	for index := range variables {
		variables[index] = t.name()
		t.add("\x3a\x2c\x0a", variables[index], "\x12\x1e", t.name(), ".svc:", strconv.Itoa(t.shared.IntN(1<<16)), "/")
		t.id(t.shared, 1)
	}
	t.add(`{"f:spec":{"f:containers":{"k:{\"name\":\"`, name, `\"}":{"f:env":{`)
	for _, variable := range variables {
		t.add(`"k:{\"name\":\"`, variable, `\"}":{".":{},"f:name":{},"f:value":{}},`)
	}
	t.add(`},"f:image":{},"f:livenessProbe":{"f:httpGet":{"f:path":{},"f:port":{}},"f:periodSeconds":{}},`,
		`"f:resources":{"f:requests":{"f:cpu":{},"f:memory":{}}},"f:securityContext":{},"f:volumeMounts":{}}}}}`)
	t.add("\x42\x6b\x0a", name, "\x12\x0arunning\x1a", strconv.Itoa(t.own.IntN(1<<31)), "\x42\x4dcontainerd://")
	t.id(t.own, 4)
}

// object returns a value that resembles a pod, and compresses as pods do: to about a quarter. No value comes twice.
func object(number, size int) string { return seededObject(number, size, rand.Uint64()) }

func seededObject(number, size int, seed uint64) string {
	t := objectText{
		bytes:  make([]byte, 0, size+2<<10),
		shared: rand.New(rand.NewPCG(uint64(number/replicas), 1)),
		own:    rand.New(rand.NewPCG(seed, 2)),
	}
	t.add("\x0a\x09\x0a\x02v1\x12\x03Pod\x12", t.name(), "\x2a\x24")
	t.id(t.own, 2)
	for len(t.bytes) < size {
		t.container()
	}
	return string(t.bytes[:size])
}

func objectKey(resource string, number int) string {
	return fmt.Sprintf("%s%s/namespace-%03d/object-%08d", registry, resource, number/replicas%300, number)
}
