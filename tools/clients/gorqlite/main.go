// Runs gorqlite unmodified. The argument is a follower's URL with credentials. Also checks the
// limitations listed in docs/guides/migrating.md#from-rqlite.
package main

import (
	"bytes"
	"encoding/base64"
	"fmt"
	"math"
	"net/url"
	"os"
	"strings"
	"time"

	"github.com/rqlite/gorqlite"
)

// Without this the client finds the leader and asks it: nothing would be forwarded.
const stay = "?disableClusterDiscovery=true"

var hasHabits = os.Getenv("COMPAT_RQLITE") != ""

func main() {
	conn, err := gorqlite.Open(os.Args[1] + stay)
	check(err == nil, "open", err)
	for _, part := range []func(*gorqlite.Connection){crud, levels, transactions, blobs, times, integers, failures} {
		part(conn)
	}
	discovery()
	fmt.Println("gorqlite: ok")
}

func check(ok bool, what string, seen any) {
	if !ok {
		fmt.Println("gorqlite:", what, seen)
		os.Exit(1)
	}
}

func says(err error, reason string) {
	check(err != nil && strings.Contains(err.Error(), reason), reason, err)
}

func write(conn *gorqlite.Connection, sql string, arguments ...any) gorqlite.WriteResult {
	wrote, err := conn.WriteOneParameterized(gorqlite.ParameterizedStatement{Query: sql, Arguments: arguments})
	check(err == nil, sql, err)
	return wrote
}

// The first column of the first row.
func value[T any](conn *gorqlite.Connection, sql string, arguments ...any) T {
	var found T
	rows, err := conn.QueryOneParameterized(gorqlite.ParameterizedStatement{Query: sql, Arguments: arguments})
	check(err == nil && rows.Next(), sql, err)
	err = rows.Scan(&found)
	check(err == nil, sql, err)
	return found
}

func expect[T comparable](conn *gorqlite.Connection, wanted T, sql string, arguments ...any) {
	found := value[T](conn, sql, arguments...)
	check(found == wanted, sql, found)
}

func crud(conn *gorqlite.Connection) {
	write(conn, "DROP TABLE IF EXISTS go_one")
	write(conn, "CREATE TABLE go_one (id INTEGER PRIMARY KEY, name TEXT UNIQUE, n INTEGER, b BLOB, at TIMESTAMP)")
	wrote := write(conn, "INSERT INTO go_one(name) VALUES(?), (?)", "eve", "žofie's")
	check(wrote.LastInsertID == 2 && wrote.RowsAffected == 2, "insert", wrote)
	expect(conn, "žofie's", "SELECT name FROM go_one WHERE id = ?", 2)
	wrote = write(conn, "UPDATE go_one SET name = :name WHERE id = 1", map[string]any{"name": "ada"})
	check(wrote.RowsAffected == 1, "update", wrote)
	wrote = write(conn, "DELETE FROM go_one WHERE id = ?", 2)
	check(wrote.RowsAffected == 1, "delete", wrote)
	expect(conn, "ada", "SELECT group_concat(name) FROM go_one")
}

func levels(conn *gorqlite.Connection) {
	for _, level := range []string{"none", "strong", "linearizable", "weak"} {
		parsed, err := gorqlite.ParseConsistencyLevel(level)
		check(err == nil && conn.SetConsistencyLevel(parsed) == nil, level, err)
		if level == "none" {
			// The follower may not have the table yet.
			expect(conn, 1, "SELECT 1")
		} else {
			expect(conn, "ada", "SELECT name FROM go_one")
		}
	}
}

func transactions(conn *gorqlite.Connection) {
	_, err := conn.Write([]string{"INSERT INTO go_one(name) VALUES('bob')", "INSERT INTO go_one(name) VALUES('cy')"})
	check(err == nil, "transaction", err)
	_, err = conn.Write([]string{"INSERT INTO go_one(name) VALUES('undone')", "INSERT INTO go_one(name) VALUES('ada')"})
	says(err, "UNIQUE constraint failed")
	expect(conn, "ada,bob,cy", "SELECT group_concat(name ORDER BY id) FROM go_one")
}

// The client sends a []byte as a text in base64, and does not decode what it reads.
func blobs(conn *gorqlite.Connection) {
	blob := []byte{0, 255, 39}
	arguments := []any{[]int{0, 255, 39}}
	if hex := fmt.Sprintf("x'%x'", blob); hasHabits {
		arguments = append(arguments, hex)
	} else {
		_, err := conn.QueryOneParameterized(gorqlite.ParameterizedStatement{Query: "SELECT ?", Arguments: []any{hex}})
		says(err, "could be text or a BLOB")
	}
	for _, argument := range arguments {
		write(conn, "UPDATE go_one SET b = ? WHERE id = 1", argument)
		read, err := base64.StdEncoding.DecodeString(value[string](conn, "SELECT b FROM go_one WHERE id = 1"))
		check(err == nil && bytes.Equal(read, blob), "blob", read)
		expect(conn, "blob", "SELECT typeof(b) FROM go_one WHERE id = 1")
	}
	expect(conn, "text", "SELECT typeof(?)", blob)
}

func times(conn *gorqlite.Connection) {
	moment := time.Date(2026, 3, 1, 10, 0, 0, 0, time.UTC)
	for _, argument := range []any{moment, "2026-03-01 10:00:00", moment.Unix()} {
		write(conn, "UPDATE go_one SET at = ? WHERE id = 1", argument)
		read := value[time.Time](conn, "SELECT at FROM go_one WHERE id = 1")
		check(read.Equal(moment), "time", read)
	}
}

// The client sends every digit, and reads numbers as float64.
func integers(conn *gorqlite.Connection) {
	for _, n := range []int64{math.MinInt64, math.MaxInt64, 1<<53 + 1} {
		write(conn, "UPDATE go_one SET n = ? WHERE id = 1", n)
		expect(conn, n, "SELECT CAST(n AS TEXT) FROM go_one WHERE id = 1")
	}
	expect(conn, int64(1<<53), "SELECT n FROM go_one WHERE id = 1")
}

func failures(conn *gorqlite.Connection) {
	_, err := conn.QueryOne("SELECT * FROM nothing_here")
	says(err, "no such table: nothing_here")
	wrong, err := url.Parse(os.Args[1] + stay)
	check(err == nil, "URL", err)
	wrong.User = url.UserPassword("admin", "wrong")
	outsider, err := gorqlite.Open(wrong.String())
	check(err == nil, "open", err)
	_, err = outsider.QueryOne("SELECT 1")
	says(err, "401 Unauthorized")
}

func discovery() {
	conn, err := gorqlite.Open(os.Args[1])
	check(err == nil, "open", err)
	leader, err := conn.Leader()
	check(err == nil && leader != "" && !strings.Contains(os.Args[1], leader), "another node leads", leader)
	peers, err := conn.Peers()
	check(err == nil && len(peers) == 3, "peers", peers)
	check(write(conn, "DELETE FROM go_one").RowsAffected == 3, "write at the leader", nil)
}
