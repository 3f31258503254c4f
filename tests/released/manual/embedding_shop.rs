use serde::{Deserialize, Serialize};
use setstone::prelude::*;

#[derive(Clone, Deserialize, Serialize)]
struct Order {
    item: String,
}

#[derive(Clone)]
struct Shop {
    store: Keyspace,
    stock: View<i64>,
}

impl Shop {
    async fn place(&self, order: Order) -> Result<(), Error> {
        let key = format!("stock/{}", order.item);
        // The closure takes `key` and `order` with it, so it needs `transact_owned`.
        let placed = self.store.transact_owned(|tx| async move {
            let left: i64 = tx.get_json(&key).await?.unwrap_or(0);
            tx.put_json(&key, &(left - 1))?;
            let number = tx.get_json::<u64>("last-order").await?.unwrap_or(0) + 1;
            tx.put_json("last-order", &number)?;
            tx.put_json(format!("orders/{number:010}"), &order)
        });
        placed.await
    }

    async fn newest_orders(&self) -> Result<Vec<Order>, Error> {
        let pairs = self.store.typed::<Order>().range_prefix("orders/").rev().limit(10).await?;
        Ok(pairs.into_iter().map(|(_key, order)| order).collect())
    }
}

#[tokio::main]
async fn main() -> Result<(), Error> {
    let node = Node::builder().in_memory().start().await?;
    let store = node.client().keyspace("shop/");
    let shop = Shop { stock: store.typed::<i64>().view("stock/"), store };

    let revision = shop.store.typed::<i64>().put("stock/nails", &10).await?;
    shop.stock.wait_for(revision).await?;
    assert_eq!(shop.stock.get("stock/nails")?.as_deref(), Some(&10));

    shop.place(Order { item: "nails".into() }).await?;
    assert_eq!(shop.newest_orders().await?.len(), 1);
    node.shutdown().await;
    Ok(())
}
