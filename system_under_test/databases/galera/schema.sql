create table register (k varchar(191) primary key, v text not null) charset utf8mb4 collate utf8mb4_bin;
create table element (k varchar(191), v varchar(191), primary key (k, v)) charset utf8mb4 collate utf8mb4_bin;
create table counter (k varchar(191) primary key, v bigint not null) charset utf8mb4 collate utf8mb4_bin;
create table account (k varchar(191) primary key, v bigint not null) charset utf8mb4 collate utf8mb4_bin;
create table entry (k varchar(191) primary key, items text, single text) charset utf8mb4 collate utf8mb4_bin;
create table item (k varchar(191), n bigint, v text not null, primary key (k, n)) charset utf8mb4 collate utf8mb4_bin;
