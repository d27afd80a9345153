// Checks the histories of keys for linearizability with Porcupine.
//
// Standard input is a JSON object that maps each key to its operations. Standard output maps each key that did not pass
// to "Illegal", or to "Unknown" if the search timed out. The folder in the first argument receives a page that shows
// the history of each such key.
package main

import (
	"encoding/json"
	"fmt"
	"log"
	"math"
	"os"
	"path/filepath"
	"time"

	"github.com/anishathalye/porcupine"
)

const searchTimeout = 2 * time.Minute

// An operation is a KeyOperation of ../history-clients.ts. The state of a key is its value, or "" if it does not exist.
type operation struct {
	Client    int
	Start     int64
	End       int64
	Method    string
	Value     string
	IfState   *string
	Result    string
	Seen      string
	IsSeenNew bool
}

func step(current, input, _ any) (bool, any) {
	state, op := current.(string), input.(operation)
	isMet := op.IfState == nil || *op.IfState == state
	switch op.Result {
	case "read":
		return state == op.Seen, state
	case "written":
		return isMet, op.Value
	case "mismatch":
		if op.IsSeenNew {
			return !isMet && state != "", state
		}
		return !isMet && state == op.Seen, state
	case "unknown":
		// The operation never returns, so the search can also place it after all others, where it has no effect.
		if isMet {
			return true, op.Value
		}
		return true, state
	}
	panic("unknown result " + op.Result)
}

func describe(input, _ any) string {
	op := input.(operation)
	condition := ""
	if op.IfState != nil {
		condition = fmt.Sprintf(" if %q", *op.IfState)
	}
	return fmt.Sprintf("%s %s%s: %s %s", op.Method, op.Value, condition, op.Result, op.Seen)
}

func main() {
	var histories map[string][]operation
	if err := json.NewDecoder(os.Stdin).Decode(&histories); err != nil {
		log.Fatal(err)
	}
	model := porcupine.Model{Init: func() any { return "" }, Step: step, DescribeOperation: describe}
	failures := map[string]porcupine.CheckResult{}
	for key, operations := range histories {
		var history []porcupine.Operation
		for _, op := range operations {
			if op.Result == "unknown" {
				op.End = math.MaxInt64
			}
			history = append(history, porcupine.Operation{ClientId: op.Client, Input: op, Call: op.Start, Return: op.End})
		}
		result, info := porcupine.CheckOperationsVerbose(model, history, searchTimeout)
		if result == porcupine.Ok {
			continue
		}
		failures[key] = result
		if err := porcupine.VisualizePath(model, info, filepath.Join(os.Args[1], key+".html")); err != nil {
			log.Fatal(err)
		}
	}
	if err := json.NewEncoder(os.Stdout).Encode(failures); err != nil {
		log.Fatal(err)
	}
}
