package main

import (
	"context"
	"encoding/json"
	"example/naru"
	"fmt"
	"log"
	"os"
	"os/signal"
	"runtime/debug"
	"syscall"
	"time"
)

const leaseSeconds = 30
const queue = "/v1/topics/orders/queues/ship"

// The context ends if the lease is lost.
func handle(ctx context.Context, record naru.Record) error {
	var order struct{ Item string }
	if err := json.Unmarshal(record.Value, &order); err != nil {
		return err
	}
	fmt.Println("shipping", order.Item)
	return nil
}

// attempt calls handle. The detail of a failure is the stack trace of a panic, or the verbose form of an error.
func attempt(ctx context.Context, record naru.Record) (detail string, err error) {
	defer func() {
		if cause := recover(); cause != nil {
			detail, err = string(debug.Stack()), fmt.Errorf("panic: %v", cause)
		}
	}()
	err = handle(ctx, record)
	return fmt.Sprintf("%T: %+v", err, err), err
}

func run(stopping context.Context, client *naru.Client, record naru.Record) error {
	receipts := []string{record.Receipt}
	ctx, stop := client.KeepAlive(leaseSeconds*time.Second/5, queue+"/extend", naru.Object{"receipts": receipts})
	detail, err := attempt(ctx, record)
	stop()
	// Settle the job even if its lease is lost, because a cancelled job holds its key until then.
	if err != nil {
		log.Println("the job failed:", err)
		return client.Call(stopping, "POST", queue+"/nack", naru.Object{"receipts": receipts, "reason": err.Error(), "detail": detail}, nil)
	}
	return client.Call(stopping, "POST", queue+"/ack", naru.Object{"receipts": receipts}, nil)
}

func main() {
	client, err := naru.New()
	if err != nil {
		log.Fatal(err)
	}
	stopping, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	var created struct{ Warnings []string }
	// A handler key can use a queue, but cannot create one.
	if err := client.Call(stopping, "PUT", queue, nil, &created); err != nil && !naru.HasCode(err, "not-allowed") {
		log.Fatal(err)
	}
	for _, warning := range created.Warnings {
		log.Println(warning)
	}
	// The wait is short so that the worker stops promptly. Aborting the request could cost a job an attempt.
	receive := fmt.Sprintf("%s/receive?limit=1&wait=2s&lease=%ds", queue, leaseSeconds)
	for stopping.Err() == nil {
		var received struct{ Records []naru.Record }
		if err := client.Call(stopping, "POST", receive, nil, &received); err != nil {
			log.Fatal(err)
		}
		for _, record := range received.Records {
			if err := run(stopping, client, record); naru.HasCode(err, "lease-lost") {
				log.Println("the job was cancelled or may run again:", err)
			} else if err != nil {
				log.Fatal(err)
			}
		}
	}
}
