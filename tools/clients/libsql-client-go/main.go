// Checks the Go client of libSQL against a node. Arguments: URL TOKEN.
package main

import (
	"bytes"
	"database/sql"
	"fmt"
	"math"
	"os"
	"strings"

	_ "github.com/tursodatabase/libsql-client-go/libsql"
)

func check(err error) {
	if err != nil {
		panic(err)
	}
}

func must[T any](value T, err error) T {
	check(err)
	return value
}

func expect(holds bool, what string) {
	if !holds {
		panic("failed: " + what)
	}
}

func main() {
	db := must(sql.Open("libsql", os.Args[1]+"?authToken="+os.Args[2]))
	count := func(table string) (rows int) {
		check(db.QueryRow("SELECT count(*) FROM " + table).Scan(&rows))
		return rows
	}
	must(db.Exec(`CREATE TABLE go_parent(id INTEGER PRIMARY KEY, big INTEGER, data BLOB);
		CREATE TABLE go_child(parent REFERENCES go_parent ON DELETE CASCADE)`))

	for _, sent := range [][]byte{{0, 255, 1, 254}, {}} {
		result := must(db.Exec("INSERT INTO go_parent(big, data) VALUES (?, ?)", int64(math.MaxInt64), sent))
		var big int64
		var data []byte
		id := sql.Named("id", must(result.LastInsertId()))
		check(db.QueryRow("SELECT big, data FROM go_parent WHERE id = :id", id).Scan(&big, &data))
		expect(big == math.MaxInt64 && bytes.Equal(data, sent), "exact values")
	}

	tx := must(db.Begin())
	must(tx.Exec("INSERT INTO go_child VALUES (1)"))
	must(tx.Exec("SAVEPOINT nested"))
	must(tx.Exec("INSERT INTO go_child VALUES (2)"))
	must(tx.Exec("ROLLBACK TO nested"))
	expect(count("go_child") == 0, "isolation")
	check(tx.Commit())
	expect(count("go_child") == 1, "commit")

	tx = must(db.Begin())
	must(tx.Exec("DELETE FROM go_parent"))
	check(tx.Rollback())
	expect(count("go_child") == 1, "rollback")

	_, err := db.Exec("INSERT INTO go_child VALUES (99)")
	expect(err != nil && strings.Contains(err.Error(), "FOREIGN KEY"), "foreign keys")
	fmt.Println("libsql-client-go: all checks passed")
}
