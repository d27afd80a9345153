package main

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"example/naru"
	"fmt"
	"log"
	"maps"
	"os"
	"os/signal"
	"slices"
	"syscall"
	"time"
)

const sessionSeconds = 45
const group = "/v1/groups/billing"

var name = rand.Text()
var member = group + "/members/" + name

// The context ends if the group has removed this member.
func handle(ctx context.Context, record naru.Record) error {
	var order struct{ Item string }
	if err := json.Unmarshal(record.Value, &order); err != nil {
		return err
	}
	fmt.Println("billing", order.Item)
	return nil
}

// process handles records for up to five seconds and commits them. It returns how many it handled.
func process(stopping context.Context, client *naru.Client, records []naru.Record) (count int, err error) {
	ctx, stop := client.KeepAlive(sessionSeconds*time.Second/5, member+"/heartbeat", naru.Object{})
	defer stop()
	latest, deadline := map[string]naru.Object{}, time.Now().Add(5*time.Second)
	for ; count < len(records) && stopping.Err() == nil && time.Now().Before(deadline); count++ {
		r := records[count]
		if err = handle(ctx, r); err != nil {
			break
		}
		latest[fmt.Sprint(r.Topic, "/", r.Partition)] = naru.Object{"topic": r.Topic, "partition": r.Partition, "nextOffset": r.Offset + 1}
	}
	if ctx.Err() != nil {
		return count, &naru.Error{Code: "fenced", Detail: "a heartbeat was rejected"}
	}
	if count == 0 {
		return 0, err
	}
	commit := naru.Object{"member": name, "offsets": slices.Collect(maps.Values(latest))}
	return count, errors.Join(err, client.Call(stopping, "PUT", group+"/offsets", commit, nil))
}

func consume(stopping context.Context, client *naru.Client) error {
	join := naru.Object{"topics": []string{"orders"}, "sessionMs": sessionSeconds * 1000}
	err := client.Call(stopping, "PUT", member, join, nil)
	for cursor := ""; err == nil && stopping.Err() == nil; {
		var polled struct {
			Records []naru.Record
			Cursor  string
			Resets  []json.RawMessage
		}
		// The cursor also commits offsets that have no record, such as those of aborted transactions.
		if err = client.Call(stopping, "POST", member+"/poll?wait=2s&limit=100&commit="+cursor, nil, &polled); err != nil {
			break
		}
		for _, reset := range polled.Resets { // For example, retention has deleted unread records.
			log.Printf("records were skipped: %s", reset)
		}
		var count int
		count, err = process(stopping, client, polled.Records)
		if cursor = polled.Cursor; count < len(polled.Records) {
			cursor = "" // The next poll returns the rest again.
		}
	}
	return err
}

func main() {
	client, err := naru.New()
	if err != nil {
		log.Fatal(err)
	}
	stopping, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	for err = consume(stopping, client); naru.HasCode(err, "fenced") && stopping.Err() == nil; err = consume(stopping, client) {
		log.Println("joining again:", err)
	}
	stop()
	// Leave the group, so that the partitions are reassigned immediately.
	if err := errors.Join(err, client.Call(stopping, "DELETE", member, nil, nil)); err != nil {
		log.Fatal(err)
	}
}
