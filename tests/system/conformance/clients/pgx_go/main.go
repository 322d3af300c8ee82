// Runs each query of the arguments with pgx, and prints its one value. A query's prefix names the type of its parameter.
package main

import (
	"context"
	"fmt"
	"log"
	"os"
	"strings"
	"time"

	"github.com/jackc/pgx/v5"
)

func main() {
	values := map[string]any{"int": 7, "text": "tea", "date": time.Date(2026, 3, 1, 0, 0, 0, 0, time.UTC)}
	connection, err := pgx.Connect(context.Background(), os.Args[1])
	if err != nil {
		log.Fatal(err)
	}
	for _, argument := range os.Args[2:] {
		kind, query, _ := strings.Cut(argument, ":")
		rows, _ := connection.Query(context.Background(), query, values[kind])
		row, err := pgx.CollectExactlyOneRow(rows, pgx.RowToMap)
		if err != nil {
			log.Fatal(query, ": ", err)
		}
		fmt.Println(row["cents"])
	}
}
