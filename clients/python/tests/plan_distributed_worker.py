"""A worker for `handfast crash-test --plan` with two servers, two databases and a participant in each transaction."""

import os
import urllib.request

import psycopg
import pymysql

import handfast

hf = handfast.connect()
ledger = psycopg.connect(os.environ["TEST_LEDGER_URL"])
shop = pymysql.connect(host="127.0.0.1", port=int(os.environ["TEST_SHOP_PORT"]), user="app", database="shop")

while True:
    try:
        with hf.transaction(timeout=5) as tx:
            order = tx.queues("north").receive("orders", wait=1)
            tx.join("ledger", ledger)
            ledger.execute("insert into booking (body) values (%s)", [order.text])
            tx.join("shop", shop)
            shop.cursor().execute("insert into booking (body) values (%s)", [order.text])
            reserve = f"{os.environ['TEST_STOCK_URL']}/reserve?branch={tx.enlist('stock')}&item={order.text}"
            urllib.request.urlopen(reserve, b"").close()
            tx.queues("south").send("shipments", order.text)
    except handfast.NoMessage:
        pass
