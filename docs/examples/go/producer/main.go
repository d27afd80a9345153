package main

import (
	"context"
	"example/naru"
	"fmt"
	"log"
)

func main() {
	client, err := naru.New()
	if err != nil {
		log.Fatal(err)
	}
	for _, item := range []string{"tea", "rope"} {
		record := naru.Object{"key": "ann", "value": naru.Object{"item": item}}
		var result struct{ Partitions []struct{ BaseOffset int64 } }
		if err := client.Call(context.Background(), "POST", "/v1/topics/orders/records", record, &result); err != nil {
			log.Fatal(err)
		}
		fmt.Println("stored at offset", result.Partitions[0].BaseOffset)
	}
}
