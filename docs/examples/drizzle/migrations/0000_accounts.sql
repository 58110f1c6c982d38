CREATE TABLE `accounts` (
	`id` integer PRIMARY KEY NOT NULL,
	`name` text NOT NULL,
	`balance` integer NOT NULL,
	CONSTRAINT "not_overdrawn" CHECK(balance >= 0)
);
--> statement-breakpoint
CREATE TABLE `transfers` (
	`id` integer PRIMARY KEY NOT NULL,
	`sender` integer NOT NULL,
	`receiver` integer NOT NULL,
	`amount` integer NOT NULL,
	FOREIGN KEY (`sender`) REFERENCES `accounts`(`id`) ON UPDATE no action ON DELETE cascade,
	FOREIGN KEY (`receiver`) REFERENCES `accounts`(`id`) ON UPDATE no action ON DELETE cascade
);
