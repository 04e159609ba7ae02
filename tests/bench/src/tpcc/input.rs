//! The mix of transactions (clause 5.2.3) and their inputs (clauses 2.4.1 to 2.8.1).

use super::decimal::Decimal;
use super::population::{DISTRICTS, Scale};
use super::random::{Random, Skew, last_name};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TransactionType {
    NewOrder,
    Payment,
    OrderStatus,
    Delivery,
    StockLevel,
}

impl TransactionType {
    pub const ALL: [TransactionType; 5] = [
        TransactionType::NewOrder,
        TransactionType::Payment,
        TransactionType::OrderStatus,
        TransactionType::Delivery,
        TransactionType::StockLevel,
    ];

    pub fn name(self) -> &'static str {
        match self {
            TransactionType::NewOrder => "New-Order",
            TransactionType::Payment => "Payment",
            TransactionType::OrderStatus => "Order-Status",
            TransactionType::Delivery => "Delivery",
            TransactionType::StockLevel => "Stock-Level",
        }
    }
}

/// The key of a district.
#[derive(Clone, Copy)]
pub struct District {
    pub warehouse: i32,
    pub id: i32,
}

pub enum CustomerSelector {
    Id(i32),
    LastName(String),
}

pub struct OrderLine {
    pub item: i32,
    pub supply_warehouse: i32,
    pub quantity: i32,
}

pub struct NewOrder {
    pub district: District,
    pub customer: i32,
    pub lines: Vec<OrderLine>,
    /// The last line has an item that does not exist, so the transaction must roll back.
    pub has_unused_item: bool,
}

pub struct Payment {
    pub district: District,
    pub customer_district: District,
    pub customer: CustomerSelector,
    pub amount: Decimal,
}

pub enum Input {
    NewOrder(NewOrder),
    Payment(Payment),
    OrderStatus(District, CustomerSelector),
    Delivery { warehouse: i32, carrier: i32 },
    StockLevel { district: District, threshold: i32 },
}

impl Input {
    pub fn transaction_type(&self) -> TransactionType {
        match self {
            Input::NewOrder(_) => TransactionType::NewOrder,
            Input::Payment(_) => TransactionType::Payment,
            Input::OrderStatus(..) => TransactionType::OrderStatus,
            Input::Delivery { .. } => TransactionType::Delivery,
            Input::StockLevel { .. } => TransactionType::StockLevel,
        }
    }
}

/// Draws the transactions of one terminal.
pub struct InputGenerator {
    scale: Scale,
    /// The terminal's warehouse, and the district of its Stock-Level transactions.
    home: District,
    /// The warehouse of `home` is drawn again for each transaction.
    random_warehouse: bool,
    random: Random,
}

impl InputGenerator {
    /// Terminals are numbered from 0, and spread evenly over the warehouses.
    pub fn new(
        scale: Scale,
        terminal: i32,
        random_warehouse: bool,
        random: Random,
    ) -> InputGenerator {
        let home = District {
            warehouse: terminal % scale.warehouses + 1,
            id: terminal / scale.warehouses % DISTRICTS + 1,
        };
        InputGenerator {
            scale,
            home,
            random_warehouse,
            random,
        }
    }

    pub fn draw(&mut self) -> Input {
        if self.random_warehouse {
            self.home.warehouse = self.random.uniform(1..=self.scale.warehouses);
        }
        match self.random.uniform(1..=100) {
            ..=45 => Input::NewOrder(self.new_order()),
            46..=88 => Input::Payment(self.payment()),
            89..=92 => Input::OrderStatus(self.district_of(self.home.warehouse), self.customer()),
            93..=96 => Input::Delivery {
                warehouse: self.home.warehouse,
                carrier: self.random.uniform(1..=10),
            },
            97.. => Input::StockLevel {
                district: self.home,
                threshold: self.random.uniform(10..=20),
            },
        }
    }

    fn new_order(&mut self) -> NewOrder {
        let count = self.random.uniform(5..=15);
        let mut lines: Vec<_> = (0..count).map(|_| self.order_line()).collect();
        // Orders that update their stock in the same order cannot deadlock.
        lines.sort_by_key(|line| (line.supply_warehouse, line.item));
        let has_unused_item = self.random.chance(1);
        if let Some(last) = lines.last_mut().filter(|_| has_unused_item) {
            last.item = self.scale.items + 1;
        }
        NewOrder {
            district: self.district_of(self.home.warehouse),
            customer: self.customer_id(),
            lines,
            has_unused_item,
        }
    }

    fn order_line(&mut self) -> OrderLine {
        OrderLine {
            item: self.random.non_uniform(Skew::ITEM_ID, 1..=self.scale.items),
            supply_warehouse: self.remote_warehouse(1).unwrap_or(self.home.warehouse),
            quantity: self.random.uniform(1..=10),
        }
    }

    fn payment(&mut self) -> Payment {
        let district = self.district_of(self.home.warehouse);
        let remote = self.remote_warehouse(15);
        Payment {
            district,
            customer_district: remote.map_or(district, |warehouse| self.district_of(warehouse)),
            customer: self.customer(),
            amount: Decimal::cents(self.random.uniform(100..=500_000)),
        }
    }

    /// Another warehouse than the terminal's, in `percent` of the calls, if there is one.
    fn remote_warehouse(&mut self, percent: i32) -> Option<i32> {
        let others = self.scale.warehouses - 1;
        (others > 0 && self.random.chance(percent)).then(|| {
            let other = self.random.uniform(1..=others);
            other + i32::from(other >= self.home.warehouse)
        })
    }

    fn district_of(&mut self, warehouse: i32) -> District {
        let id = self.random.uniform(1..=DISTRICTS);
        District { warehouse, id }
    }

    fn customer(&mut self) -> CustomerSelector {
        if self.random.chance(40) {
            return CustomerSelector::Id(self.customer_id());
        }
        let names = 0..=self.scale.last_names() - 1;
        let number = self.random.non_uniform(Skew::REQUESTED_NAME, names);
        CustomerSelector::LastName(last_name(number))
    }

    fn customer_id(&mut self) -> i32 {
        let ids = 1..=self.scale.customers;
        self.random.non_uniform(Skew::CUSTOMER_ID, ids)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn assert_share<T>(all: &[T], percent: f64, counts: impl Fn(&T) -> bool) {
        let found = 100.0 * all.iter().filter(|one| counts(one)).count() as f64 / all.len() as f64;
        assert!((found - percent).abs() < 0.5, "{found} %, not {percent} %");
    }

    #[test]
    fn inputs_have_the_specified_shares() {
        let mut generator = InputGenerator::new(Scale::new(3, 1), 1, false, Random::new(1));
        let inputs: Vec<_> = (0..200_000).map(|_| generator.draw()).collect();
        for (wanted, percent) in TransactionType::ALL.iter().zip([45.0, 43.0, 4.0, 4.0, 4.0]) {
            assert_share(&inputs, percent, |i| i.transaction_type() == *wanted);
        }
        let orders: Vec<_> = (0..20_000).map(|_| generator.new_order()).collect();
        assert_share(&orders, 1.0, |order| order.has_unused_item);
        let lines: Vec<_> = orders.iter().flat_map(|order| &order.lines).collect();
        assert_share(&lines, 99.0, |line| line.supply_warehouse == 2);
        let payments: Vec<_> = (0..200_000).map(|_| generator.payment()).collect();
        for (id, percent) in [(1, 7.5), (2, 85.0), (3, 7.5)] {
            assert_share(&payments, percent, |p| p.customer_district.warehouse == id);
        }
        assert_share(&payments, 60.0, |payment| {
            matches!(payment.customer, CustomerSelector::LastName(_))
        });
    }
}
